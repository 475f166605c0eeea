protofs_module(status MODULES codec engine base)
