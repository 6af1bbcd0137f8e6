"""Read and write text for people: units, numbers, quoted values and names of commands."""
