"""Keep a process in each worker slot, and replace it when it dies or is recycled."""
