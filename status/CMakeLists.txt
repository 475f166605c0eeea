protofs_module(status MODULES codec tree engine base)
