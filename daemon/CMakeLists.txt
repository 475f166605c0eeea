protofs_module(daemon MODULES store LIBRARIES PkgConfig::MICROHTTPD)
