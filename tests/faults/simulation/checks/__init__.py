"""The rules that the core's actions must obey. ``checkers.py`` applies them after each step.

A check compares an action with the model in ``records/``, and raises ``Violation`` if the action is
wrong. ``model.event`` is the event of the current step, or None in a step that handles timers.
Several timers can fire in one such step, and no action shows which of them the core has handled so
far. Many checks are therefore more lenient while ``model.event`` is None.
"""
