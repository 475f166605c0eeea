protofs_module(cluster MODULES net base LIBRARIES OpenSSL::SSL OpenSSL::Crypto PkgConfig::YAJL)
