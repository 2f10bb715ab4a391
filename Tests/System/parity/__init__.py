"""Sends the same traffic through Selvage and through plain Linux. test_parity.py has the tests."""
