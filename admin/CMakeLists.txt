protofs_module(admin MODULES daemon store)
