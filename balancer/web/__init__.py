"""The code that the cluster's two web servers, the HTTP gateway and the dashboard, share: starting
the process, binding the address, speaking HTTP and limiting clients."""
