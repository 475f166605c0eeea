protofs_module(fs
	MODULES tree engine base
	LIBRARIES PkgConfig::FUSE3 PkgConfig::YAJL)
