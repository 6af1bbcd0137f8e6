"""What any process needs of its machine: child processes, their containment, and text."""
