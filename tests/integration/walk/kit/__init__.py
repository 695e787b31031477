"""Machines and a cluster on them, for the walk and for the cases."""
