protofs_module(collect MODULES codec tree engine base LIBRARIES PkgConfig::YAJL)
