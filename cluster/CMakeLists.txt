protofs_module(cluster MODULES cloud base LIBRARIES OpenSSL::SSL OpenSSL::Crypto PkgConfig::YAJL)
