protofs_module(process MODULES status codec base LIBRARIES PkgConfig::MOUNT)
