"""The processes beside the workers: the balancer, the gateways, the dashboard, DNS and Dask."""
