"""The schema of the orders."""
