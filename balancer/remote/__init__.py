"""What connects other machines: the gateway for clients with a key, and a worker's supervisor."""
