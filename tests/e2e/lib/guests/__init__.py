"""What runs under user-mode-linux."""
