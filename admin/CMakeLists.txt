protofs_module(admin MODULES store)
