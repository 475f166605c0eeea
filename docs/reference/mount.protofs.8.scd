mount.protofs(8)

# NAME

mount.protofs, mount.fuse.protofs, umount.fuse.protofs, umount.fuse - helpers of mount and umount for protofs

# SYNOPSIS

*mount -t protofs* _STORE_ _MNT_ [*-o* _OPTIONS_]

*umount* _MNT_

# DESCRIPTION

*mount*(8) and *umount*(8) run these helpers. You need not call them yourself.

*mount.protofs*, *mount.fuse.protofs*
	Run *protofs mount* for the types _protofs_ and _fuse.protofs_, also from _/etc/fstab_. _STORE_ is a store's
	directory or a bucket's URL. *protofs*(1) describes the _OPTIONS_.

*umount.fuse.protofs*
	Unmounts, and waits until the daemon has closed its store. With *-f*, *-l*, *-r* or *-N* it does not wait.

*umount.fuse*
	*umount*(8) sometimes knows a filesystem only as _fuse_. This helper runs *umount.fuse.protofs* for a mount of
	protofs, and hands any other back to *umount*(8).

# SEE ALSO

*protofs*(1), *fstab*(5), *mount*(8), *umount*(8)
