protofs_module(net MODULES base LIBRARIES CURL::libcurl OpenSSL::SSL OpenSSL::Crypto)
