protofs_module(cloud MODULES base LIBRARIES CURL::libcurl OpenSSL::SSL OpenSSL::Crypto EXPAT::EXPAT
	PkgConfig::YAJL PkgConfig::ZSTD)
