"""Send the tables, series, indexes and times of pandas."""
