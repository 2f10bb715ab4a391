"""Selvage's known defects, as strict expected failures. A fix makes `make parity` fail until its entry is removed."""

from parity.comparison import Known

DEFECTS: list[Known] = []
