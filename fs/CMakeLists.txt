protofs_module(fs
	MODULES status codec tree engine base
	LIBRARIES PkgConfig::FUSE3 PkgConfig::YAJL)
