"""The parts of a pandas table: its columns, its labels, and the arrays that hold them."""
