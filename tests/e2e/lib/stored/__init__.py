"""Makes and unpacks the archives in tests/e2e/stores."""
