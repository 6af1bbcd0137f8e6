"""Send the globals of the user's program to an Executor's workers.

This is needed for functions that workers cannot import, such as lambdas. They are pickled *by
value*, with their code and the globals that they use. Start with ``merge_rule.py``.
"""
