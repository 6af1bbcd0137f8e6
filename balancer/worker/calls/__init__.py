"""From a message to its reply: decode the request, call the handler and encode the result."""
