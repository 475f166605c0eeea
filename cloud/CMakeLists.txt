protofs_module(cloud MODULES net base LIBRARIES CURL::libcurl OpenSSL::Crypto EXPAT::EXPAT
	PkgConfig::YAJL PkgConfig::ZSTD)
