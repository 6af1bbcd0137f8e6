"""Parts of error texts that the HTTP gateway looks for. It must not load the rest of the core."""

NO_WORKER_IS_UP = "no worker is up"
