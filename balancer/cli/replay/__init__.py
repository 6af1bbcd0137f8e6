"""The command ``replay``: run a failed request again, from its cluster or from a file."""
