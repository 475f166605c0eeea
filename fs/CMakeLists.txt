protofs_module(fs
	MODULES process status codec tree engine base
	LIBRARIES PkgConfig::FUSE3 PkgConfig::YAJL)
