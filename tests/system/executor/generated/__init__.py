"""Generated programs that set, change and read globals, for an Executor and for joblib."""
