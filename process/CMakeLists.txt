protofs_module(process MODULES codec base)
