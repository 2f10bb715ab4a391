"""Sends the same traffic through Selvage and through plain Linux. Connections/test_parity.py has the tests."""
