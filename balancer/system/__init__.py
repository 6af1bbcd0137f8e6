"""What any process needs of its machine: child processes, containment, modules and text."""
