"""The journal: the SQLite file in which a ``map`` keeps its results and its failures.

It yields no result that it can tell is stale, and repeats no work without saying why. Changed code
is refused, because only the user knows whether a fix spoils the finished results. After a changed
setting all inputs run again, and after a changed file its input does.

``fingerprint.py`` finds the code and the settings of a map, and ``input_files.py`` its files.
``open_journal.py`` compares them with the stored ones. ``reader.py`` has the public ``Journal``.
"""
