"""Neutron driver for Selvage. The cluster derives its topology from a copy of Neutron's resources; this package keeps the copy."""
