protofs_module(codec MODULES engine base LIBRARIES PkgConfig::YAJL)
