"""The pytest plugins, fixtures and helpers that all tests share."""
