"""Messages that `make generate` creates from the contract."""
