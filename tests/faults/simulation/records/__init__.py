"""The model that the checks compare the core with: which requests and workers there should be.

The model is kept from the core's events and actions alone, and never reads the core's state.
``core_model.py`` serves worlds in which a worker takes one request or batch at a time, and
``lane_model.py`` those in which it takes several requests at once.
"""
