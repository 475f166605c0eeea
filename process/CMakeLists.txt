protofs_module(process MODULES codec base LIBRARIES PkgConfig::MOUNT)
