"""Small bugs that are planted into copies of the core, to prove that the simulation finds such
bugs.

A *mutant* is one such bug: a replacement of text in one file of the core. The ``table_of_`` files
list them by file and name, each with its old and its new text. Those for resent calls are
beside their worlds, in ``simulation/resends/``. ``seeds.txt`` has a seed that catches each.

``python -m tests.faults.mutants`` plants each bug, and plays seeds until a check fails.
"""
