"""Turn the body and the query of an HTTP request into the arguments of a function."""
