protofs_module(store MODULES process fs cloud cluster LIBRARIES PkgConfig::INIH)
