"""Send a result while it is being produced, for generators and web applications alike."""
