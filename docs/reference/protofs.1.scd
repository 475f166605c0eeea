protofs(1)

# NAME

protofs - a filesystem that keeps everything in a log, with a copy in the cloud

# SYNOPSIS

*protofs* *init* _STORE_ [*--block-size* _SIZE_] [*--node* _N_] [*--cloud* _URL_] [*--durability* local|cloud]++
*protofs* *mount* _STORE_ _MNT_ [*-f*] [*-o* _OPTION_,...]++
*protofs* *umount* _MNT_ [*--flush*] [*--lazy*] [*--wait* _TIME_]

*protofs* *put* _WHERE_ [*--format* raw|json|msgpack] _FILE_...++
*protofs* *cat* _WHERE_ _POINTER_ [*--json* | *--frame*]++
*protofs* *ls* _WHERE_ [segments | atoms _SEGMENT_ | roots | cloud] [*--json*]++
*protofs* *root* _WHERE_ show [_SEQ_] | log | set _POINTER_ | rollback _SEQ_++
*protofs* *status* _WHERE_ [*--json*] [*--watch*]

*protofs* *fsck* _STORE_ [*--deep*] [*--repair* [*--from* _DIR_] [*--accept*]] [*--cloud* [*--give-up*]]++
*protofs* *scrub* _WHERE_ [*--cloud* [*--quick*]]++
*protofs* *backup* _WHERE_ _DIR_ [*--verify*]++
*protofs* *restore* _DIR_ _STORE_ [*--accept*]++
*protofs* *clone* _URL_ _STORE_ [*--full*] [*--take-over* | *--accept*]++
*protofs* *prune* _WHERE_ *--keep-roots* _N_|_AGE_ [*--yes*]

*protofs* *cluster* *create* _STORE_ [*--listen* _HOST:PORT_] [*--address* _HOST:PORT_] [*--leave*]++
*protofs* *cluster* *invite* _WHERE_ [*--for* _TIME_]++
*protofs* *cluster* *join* _STORE_ _WORD_|- [*--listen* _HOST:PORT_] [*--address* _HOST:PORT_] [*--mount* _MNT_]++
*protofs* *cluster* *wait* _WHERE_ [*--timeout* _TIME_]++
*protofs* *cluster* *status* _WHERE_ [*--json*]++
*protofs* *cluster* *promote* _WHERE_ [_MEMBER_]++
*protofs* *cluster* *remove* _WHERE_ _MEMBER_++
*protofs* *cluster* *renew* _STORE_ *--new-authority*|_WORD_|-

*protofs* *bench* [_DIR_] [*--time* _TIME_]++
*protofs* *version*

# DESCRIPTION

protofs keeps its data in a _store_, which is a directory on a local disk. Mount the store, and use the mount like any other
directory.

The store is a log. It consists of _segments_, streams of bytes that only grow. Besides ordinary files it can hold _atoms_:
records that never change. A _pointer_, *<uuid>/<offset>*, names an atom by its segment and its place there. The _root_ is
the pointer that was published last. Earlier roots stay readable. Everything that was written before a root is durable
before anybody sees that root.

|[ _STORE_
:< the directory of a store. For *mount* it can also be *mem:*, a store in memory that is gone after the unmount
|  _MNT_
:  the directory on which the store is mounted. If it holds files, *mount* names those that it hides
|  _WHERE_
:  either of them. While a store is mounted, commands reach it through its mount. *-v* says which way was taken

# SIZES, TIMES AND FLAGS

Options, flags and lines of _cloud.conf_ take the same forms. Units can be in capitals or not, and can follow a space.

|[ *size*
:< a number of bytes, or one with *K*, *M*, *G* or *T*, which are powers of 1024: 4096, 64K, 500M, 1.5G, 50 GB
|  *bytes a second*
:  the same: 10M, 10 MB/s. *b* is refused, since 10Mb could be megabits
|  *time*
:  a number with *ms*, *s*, *min* (or *m*), *h*, *d* or *w*: 500ms, 30s, 5min, 1.5h
|  *age*
:  the same. *m* is refused, since 6m could be months: write 6min, or 180d
|  *flag*
:  its name alone, or with *yes* or *no* (also *true*, *on*, *1*; *false*, *off*, *0*): -o ro, -o ro=yes

*init* and *clone* refuse an *upload_interval* without a unit. *mount* takes a number without a unit in *flush_interval* and
*upload_interval* as milliseconds, and warns. *umount --wait* and *bench --time* take it as seconds.

A line of _cloud.conf_ is *name = value*. A *#* after a space begins a comment. Put a value that contains one in double
quotes.

# OPTIONS OF EVERY COMMAND

*--help*, *--usage*
	Print what the command takes.

*-v*, *--verbose*
	Say what is done.

*-q*, *--quiet*
	Print only errors. Without it, long work shows a progress bar if standard error is a terminal.

*-j*, *--json*
	Print state as JSON, in the commands that print it.

# MAKING AND MOUNTING

## protofs init STORE

Makes an empty store. The directory _STORE_ must be empty or missing. Only its owner gets access to it.

*-b*, *--block-size* _SIZE_
	How much is uploaded at once: a multiple of 64K, up to 64M. The default is 5M. It cannot be changed later.

*-n*, *--node* _N_
	The number of this node. The default is 1.

*--cloud* _URL_, *--durability* _LEVEL_, *--upload-interval* _TIME_, ...
	See *THE CLOUD*. The store remembers them in its file _cloud.conf_.

## protofs mount STORE MNT

Mounts the store, and returns when the mount can be used. A daemon serves it in the background until *protofs umount*, or
until it gets SIGTERM, SIGINT or SIGHUP. It then finishes what was asked for, makes everything durable, and closes the
store. If a daemon has died and left a dead mount at _MNT_, *mount* removes that first.

*protofs* _STORE_ _MNT_ [*-o* ...], without a command, does the same. This is how *mount*(8) calls it: see *FSTAB*.

*-f*, *--foreground*
	Stay in the foreground, and write messages to standard error. In the background they go to syslog.

*-o* _OPTION_,...
	Mount options. Each one is also a flag of the same name: *-o ro,uid=1000* is *--ro --uid 1000*. '-' and '\_' are
	the same in a name.

_Options_

*ro*
	Refuse every change. Nothing is written to the store, not even by recovery after a crash.

*cloud*=_URL_, *durability*=_LEVEL_, *upload_interval*=_TIME_, ...
	See *THE CLOUD*. They replace what the store remembers.

*take_over*
	Make a clone writable, or a store whose directory was copied or moved. From then on, no other store can upload to
	its cloud. Once is enough: in fstab, the option does nothing more. If another store takes over later, *take_over*
	does not take the cloud back, so that two machines with this option cannot take it from each other for ever. The
	mount is then read-only, and names *take_back*.

*take_back*
	Take the cloud back from the store that has taken over. Use it by hand, when the other store is not in use any
	more, and never in fstab. It is refused if the other store has uploaded anything. In that case, *protofs clone* the
	cloud.

*flush_interval*=_TIME_
	How soon data becomes durable that no program has synced. The default is 1s.

*strict_root*
	Refuse a root whose atom is not there yet with ENODATA. Without this option, protofs waits for the atom, and
	publishes the root then.

*fence_root*
	Let only the process that holds _space/space_root.lock_ publish a root through _space/_.

*noprotect*
	Allow the removal of segments that a kept root may need.

*uid*=_USER_, *gid*=_GROUP_
	The owner of everything under _space_, _wal_, _atoms_, _roots_ and _.ctl_. The default is you. Ordinary files have
	owners of their own.

*allow_other*
	Let other users in, as far as the modes of the files allow. Unless you are root, _/etc/fuse.conf_ must contain
	*user_allow_other*.

*auto_unmount*
	Remove the mount at once if the daemon dies.

*log*=_FILE_
	Write the daemon's messages to _FILE_. If *logrotate* renames or removes it, the next message begins a new file.

*http*=_HOST:PORT_
	Tell programs of this machine how the mount is, over HTTP: _/metrics_ for Prometheus; _/healthz_, which is 200, or 503
	and what is wrong; and _/_, a page for people. _HOST_ must be 127.0.0.1, [::1] or localhost.

*http_public*
	_HOST_ of *http* can be any address of this machine, or \* for all of them. Whoever reaches it gets _/metrics_ and
	_/healthz_, without a password and without TLS. The page for people is not shown then, since errors name files.

*size*=_SIZE_
	The memory that a *mem:* store may take. The default is 1G.

*cache_size*=_SIZE_
	The memory for data that was read and verified. The default is 8M.

*segment_size*=_SIZE_
	How long a segment of atoms gets before a new one begins. The default is 1G, the largest value 64G.

*blob_max*=_SIZE_
	The largest atom that can be written through _atoms/in_. The default is 2G.

*read_ahead*=_SIZE_, *max_read*=_SIZE_
	How much the kernel reads ahead (8M), and how much it asks for in one request (1M).

*receivers*=_N_, *spin*=_MICROSECONDS_
	How many threads wait for requests (one for two processors), and how long they poll for the next request before they sleep (50; 0 is never). On a busy machine they do not poll.

*election_timeout*=_TIME_
	A member of a cluster that has not heard the writer for this time, or up to twice as long, asks the others to elect
	another one. The default is 1500ms, and it can be 1s to 1m. Give all members the same.

*fence_programs*
	When this member of a cluster stops writing, every ordinary file and directory that a program has open, or as its working
	directory, becomes stale, but for the top directory. A process whose working directory is stale, or in the mount of a
	daemon that has ended, can change no ordinary file, by any path. So a server that works in its data directory, and has
	outlived its member's time as the writer, cannot undo what another one has written. PostgreSQL needs this. As root, or
	with *allow_other*, the daemon needs CAP_SYS_PTRACE for it.

*debug*
	Print every request. Implies *-f*.

*noexec*, *noatime*, *sync*, *dirsync*, *context=* and similar options go to FUSE. An option that the installed libfuse does
not know is refused. Options for *mount*(8) itself, such as *noauto* or *\_netdev*, are ignored. Mounts are always nosuid
and nodev.

If the store is a member of a cluster, ordinary files can be changed only on the member that writes. When another one
does, the store stays mounted; files that are open for writing must be opened again. With *ro* it is mounted as it is, without the cluster.

*mount -o remount,ro* _MNT_ makes a mount read-only and its data durable, and *remount,rw* makes it writable again.
*noexec*, *noatime* (and back with *atime*), *sync* and *dirsync* can be changed in the same way. All other options stay as they are until the next
mount.

## protofs umount MNT

Unmounts, and returns when the daemon has closed the store. The exit code is 1 if the daemon could not make everything
durable on this disk. _MNT_ can also be the directory of the store.

*-l*, *--lazy*
	Unmount even if files are open. They can be used until they are closed.

*-w*, *--wait* _TIME_
	How long to wait for the daemon. The default is 60s; 0 does not wait.

*--flush*
	First wait until everything is in the cloud. Without this option, the next mount uploads the rest. If you interrupt
	it, or if damaged data can never be uploaded, the store stays mounted. The exit code is also 1 if somebody wrote so
	late that the data is not in the cloud when the store is closed.

# ATOMS AND ROOTS

## protofs put WHERE FILE...

Stores each _FILE_ as an atom and prints its pointer when the atom is durable. '-' is standard input. The command stops at
the first file that fails, so each line that it has printed belongs to a file before that one.

*-f*, *--format* raw|json|msgpack
	The format of the atom. JSON and MessagePack are checked. If they are invalid, or deeper than 128 levels, they are
	refused, and the message names the byte. JSON is UTF-8, and can begin with a byte-order mark.

## protofs cat WHERE POINTER

Prints an atom.

*-j*, *--json*
	Print it as JSON. JSON and MessagePack are indented, and numbers keep their digits. Other data is in base64. Up to
	16 MiB.

*-F*, *--frame*
	Print it with the header of its frame, as it is stored.

## protofs ls WHERE [segments | atoms SEGMENT | roots | cloud]

|[ *segments*
:< UUID, state, length, durable bytes and last change of each segment. This is the default
|  *atoms* _SEGMENT_
:  pointer and size of each atom in a segment
|  *roots*
:  number, time, pointer and node of each kept root, the oldest first
|  *cloud*
:  size, last change, ETag and key of each object in the cloud, and whether the cache has it. This costs one request for
   each object

## protofs root WHERE show [SEQ]

Prints the newest root, or root number _SEQ_.

## protofs root WHERE log

Lists the kept roots, the newest first.

*-n*, *--count* _N_
	Only the newest _N_.

## protofs root WHERE set POINTER, protofs root WHERE rollback SEQ

Publishes a new root, and prints it. *set* takes a pointer, which must name a whole atom. *rollback* takes the pointer of
the old root _SEQ_. Everything that was written before is made durable first.

*-e*, *--expect* _SEQ_
	Publish only if root _SEQ_ is still the newest. 0 stands for "no root yet". If several processes expect the same
	root, one of them succeeds.

## protofs status WHERE

Prints the state of the store: sizes, roots, commits, what is not durable yet, what is wrong, and when the disk will be
full.

*-w*, *--watch*
	Print it again every second; with *-n* _N_, so many times.

# CHECKING AND KEEPING

## protofs fsck STORE

Checks a store that is not mounted. Each problem is a line that names the segment, the byte and the cause. Without
*--repair* nothing is changed. Data that a crash has cut off before it was acknowledged is no problem. A file
whose bytes a repair has cut off is one, until you remove or replace the file and write to _.ctl/sweep_.
If only the cloud has the log of files, *fsck* says that it has not looked for such files: _.ctl/lost_ of a mount names them.

*-d*, *--deep*
	Also read and verify every byte on this disk. With *--cloud*, read those that are only in the cloud, too.

*-r*, *--repair*
	Repair what was found. Damaged and missing data is brought back from the cloud, if the store has one, and from the
	backup that *--from* names. Only then is anything cut, and kept in _lost+found/_ of the store. If a root has lost
	its data for good, an older root takes its place. If the cloud may have missing data but cannot be asked, nothing
	is repaired. If it does not have the data any more, the segment ends there, and is uploaded no further. Use
	*--deep* to find all damage.

*-f*, *--from* _DIR_
	With *--repair*: read every byte, and take damaged and missing data from the copy in _DIR_, which is a backup or
	another mount. Only data that matches its checksums is taken.

*-a*, *--accept*
	With *--repair*: read every byte, and mend what a copy has. If the ordinary files are still read-only because their
	log is damaged, go on with the files that a mount shows. *All later changes are lost for good*, also those that were
	synced, and _lost+found/_ does not keep them. It is refused if some bytes of the store are only in its cloud.

*-c*, *--cloud*
	Also compare the cloud with the store: every uploaded block must be there, with the right size and checksum. With
	*--deep*, every object is read and compared. With *--repair*, missing objects are uploaded again from this disk,
	and damaged ones are replaced if this store owns the place. Data that was not uploaded yet is no problem.

*-g*, *--give-up*
	With *--cloud --repair*: go on without bytes that only the cloud had (*disk_max*, a clone), if it has lost them for
	good. Without it they are only named, and no new root is uploaded. Segments end where the first of these bytes is
	missing; what follows on this disk is kept in _lost+found/_. *--from* brings back what a backup has. If all of the
	cloud is gone, first let _cloud.conf_ name another, empty place.

## protofs scrub WHERE

Reads every durable byte from the disk, past all caches, and compares it with its checksum. The store can be in use.
If all match, it names the files whose bytes a repair has cut off, and tells of a log of files that lacks a piece.

*-c*, *--cloud*
	Then read every object of the cloud, too. If the store is mounted, the mount uploads missing objects again.

*--quick*
	With *--cloud*: compare only sizes and recorded checksums, with one request for each object.

## protofs backup WHERE DIR

Copies the store into _DIR_ as plain files, also while programs write to it. Run it again to copy what is new.

|[ _roots/current_
:< the newest root, as JSON, with a list of the segments that belong to the backup
|  _roots/store_
:  the UUID of the store
|  _wal/<uuid>_
:  a segment, byte for byte
|  _wal/<uuid>.sum_
:  its length and checksums, one line for each MiB

Everything is verified while it is copied, and read back afterwards.

*-V*, *--verify*
	Read back all of the copy, not only what was added.

The exit code is 1 if something could not be copied:

|[ *not on the disk*
:< data that is not durable after three seconds is left out and named. Everything else is copied
|  *damaged*
:  of a damaged segment, only what is before the damage is copied. The root in _DIR_ stays as it was
|  *refused*
:  _DIR_ holds the backup of another store, or another backup is writing there

The root in _DIR_ is replaced last. So a backup that was interrupted is still the older one. Segments that the store does
not have any more stay in _DIR_. *restore* says how many there are, and leaves them out. To restore them, too, remove the
member "segments" from _roots/current_.

## protofs restore DIR STORE

Makes a store of a backup, and verifies everything. _STORE_ appears only when it is complete. Its roots are numbered anew,
and *rollback* does not go back beyond the restored one. Restored segments are read-only. _space/_ shows those of atoms, and
they can be removed there only if the backup had no root.

_DIR_ can also be a copy of a mount's files (_wal/_ with its _.sum_ files, and _roots/current_), a copy of a ProtoBase
directory, or a downloaded bucket.

*-a*, *--accept*
	Restore what is there, though nobody can tell whether it is complete: segments without a _.sum_ file or with a
	damaged one, a first backup that was never finished, or a bucket that has lost objects. What is missing is named.
	From a copy of _space/_, the small files are left out: copy them into _space/_ of the new mount.

## protofs clone URL STORE

Makes a read-only store of the cloud at _URL_. It has the newest root that was uploaded. Data is fetched when it is read, so
this takes seconds. There can be several clones beside the store that uploads. The flags of *THE CLOUD* apply, and the clone
remembers them.

*--full*
	Fetch everything now, into a cache on this disk. Run it again after a failure, and it goes on where it stopped.

*--take-over*
	Make the clone writable, and go on with it. The store that has uploaded so far is refused there from then on, and
	becomes read-only. The mount option *take_over* does the same later.

*-a*, *--accept*
	Take what is left of a cloud that has lost objects. Such a clone cannot take over.

*-n*, *--node* _N_
	The number of its node. The default is 1.

## protofs prune WHERE --keep-roots N|AGE

Drops old roots, and keeps the newest _N_ or those of the last _AGE_, such as 30d. The newest root always stays.

*-k*, *--keep-roots* _N_|_AGE_
	What to keep. _m_ means minutes, as _min_ does.

*-y*, *--yes*
	Do it. Without this option the command only says what it would drop.

In a mount you can also write "keep _N_", or the number of the oldest root to keep, to _.ctl/prune_.

# SEVERAL MACHINES

Three or five machines, the members of a cluster, can keep one store. All of them read files, and write
atoms and roots. One of them changes ordinary files. _fsync_ waits until a majority has the data. _CLUSTER.md_ in the documentation is the manual.

## protofs cluster create STORE

Makes _STORE_ the first member of a new cluster. A store that is there keeps its data, and must not be mounted. Otherwise an
empty one is made. As long as it is the only member, repeat the command to change its address.

*-l*, *--listen* _HOST:PORT_
	Where the member waits for the others. *\*:7420* stands for all addresses of the machine. The default port is 7420.
	Without this option it is a free port of 127.0.0.1, for members on the same machine.

*-a*, *--address* _HOST:PORT_
	Where the others reach it, if that is another address.

*--leave*
	_STORE_ is a member of another cluster, whose other members are lost for good: go on with what it has.

## protofs cluster invite WHERE

Prints a word with which one machine can join, once, and what to type there. With *-q*, it prints only the word.

*-f*, *--for* _TIME_
	How long the word is good. The default is 1h, and the longest time 7d.

## protofs cluster join STORE WORD

Makes an empty store that is a member of the cluster. With '-' as _WORD_, the word is read from standard input, so that the
shell does not remember it. *--listen* and *--address* are those of *create*. When the store is mounted, it copies
everything. Then it votes.

*-m*, *--mount* _MNT_
	Also mount the store at _MNT_, which is made if it is missing, and wait as *cluster wait* does. For mount options, use
	*protofs mount* instead.

## protofs cluster wait WHERE

Waits until the member _WHERE_, which is mounted, has everything and votes. A terminal shows a progress bar. The member goes on
copying if you end the command.

*-t*, *--timeout* _TIME_
	Give up after this time, with exit code 1.

## protofs cluster status WHERE

Shows the members: who writes, how much the others lack, which version each one runs that answers, and what to do if something is
wrong.

## protofs cluster promote WHERE [MEMBER]

Makes the member _WHERE_ the writer, or the one with the number _MEMBER_. The present writer gives it everything, also what nobody
has synced, and stays mounted as a follower. Files that are open there cannot be written any more, so first stop the programs that
write. The command returns when the new writer takes changes. It refuses a member that is away or still copies.

## protofs cluster remove WHERE MEMBER

Removes the member with the number _MEMBER_, for good. Its store can be deleted.

## protofs cluster renew STORE WORD

Gives the member _STORE_, which must not be mounted, a new key and certificate. It keeps its data. The certificate comes from the
authority of the member on which *invite* has printed _WORD_; *-* reads the word from standard input.

*--new-authority*
	Make a new authority, in the place of a _WORD_. Mount this member, and renew each of the others with one of its words:
	the writer as the second of three, or the third of five. Afterwards all old certificates, keys and words are worthless.

# THE CLOUD

A store can have a cloud: an S3 bucket, or a directory. protofs uploads the store there in the background. The following are
options of *mount*, flags of *init* and *clone*, and lines of the store's file _cloud.conf_.

*cloud*=_URL_
	*s3://*_BUCKET_/_PREFIX_, or *file:///*_DIR_ for a directory, which is made if it is missing. A *mem:* store can
	have the cloud *mem:*. A store remembers the first URL that it is mounted with, and refuses another one. A URL
	cannot contain a password. In the name of a directory, %20 is a space; in an S3 prefix it is three characters.

*durability*=local|quorum|cloud
	What *fsync* and the publication of a root wait for: this disk, a majority of the cluster, or the cloud. The default
	is *local*, and for a member of a cluster *quorum*. There, *cloud* waits for the majority, too.

*upload_interval*=_TIME_
	How long new data may wait for its upload. The default is 5s. A shorter time costs more requests. Full blocks are
	uploaded at once.

*transfers*=_N_, *bandwidth*=_SIZE_
	How many transfers run at once (8, at most 64), and how many bytes a second uploads may take (no limit).

*bucket_keep*=_AGE_
	How long the cloud keeps what was removed here. Clones that are younger than that remain whole. The default is 1d.
	_.ctl/upload_ says how much waits for its deletion.

*disk_max*=_SIZE_
	How much of this disk the store may take, its cache included. When it is reached, data that is in the cloud leaves
	the disk, the longest unused first, and is fetched when somebody reads it. Fast writers wait a little for that.
	While the cloud is away, nothing leaves, and writes end with ENOSPC. The smallest value is 256 blocks, and more if
	many segments are written at once. A *cache_max* that you set comes on top.

*cache_max*=_SIZE_
	How much of the disk the cache of fetched blocks may take. The default is a tenth of *disk_max*, or 500 MB.

*endpoint*=_URL_, *region*=_NAME_, *virtual_host*
	For another server than AWS's: its address, https://HOST[:PORT]; the region of the bucket; and whether the name of
	the bucket is in the host name. Without these, the variables and _~/.aws/config_ count as for AWS's own tools:
	AWS_REGION, AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS, AWS_USE_FIPS_ENDPOINT,
	AWS_USE_DUALSTACK_ENDPOINT.

*profile*=_NAME_, *credentials*=_FILE_
	Where credentials come from, if not from the environment. _FILE_ has the form of _~/.aws/credentials_ and mode
	0600. It is read again when the credentials have expired. Roles, SSO and programs that print credentials are not
	supported.

*ca_bundle*=_FILE_
	The certificate authorities to trust, in the place of the system's.

*server_id*=_N_
	The number in the name of the cache's directory, _cloud_page_cache/server_N_. The default is the number of the
	node.

_.ctl/upload_ says how far the cloud is behind, what is wrong, and when protofs tries again. The extended attribute
_user.protofs.durable_ says how many bytes of a segment, an atom or a root are there.

The cloud holds blocks, _wal/<uuid>/<position>_; what came after the last full block, _wal/<uuid>/<position>+<from>-<to>_;
and manifests, _roots/<n>_, which list what belongs to which root. Together at their offsets, the objects of a segment are
the segment. A cloud takes 524,288 segments of a store. Above that nothing is uploaded, and _.ctl/upload_ says so.

# OTHER COMMANDS

## protofs bench [DIR]

Measures durable writes of 4 KiB in _DIR_: the most that the disk can do, append and fdatasync, and commits of protofs.

*-t*, *--time* _TIME_
	How long to measure. The default is 3s.

## protofs version

Prints the versions of protofs, of the libraries that it uses, and of the kernel.

# THE MOUNT

The top directory of a mount is an ordinary directory for any files. The following names in it belong to protofs. They are
not listed, except in stores that version 0.1.0 has made.

|[ _space/_
:< for ProtoBase: segments, which clients append to; _space_root_; _space_root.lock_; small files
|  _snap/_
:  snapshots of all ordinary files: *mkdir* _MNT/snap/NAME_ makes one, *rmdir* gives it up, and below it the files are as they were
|  _wal/_
:  every segment, and its checksums in _<uuid>.sum_. Segments that you copy into _wal/in/_ are restored
|  _atoms/<uuid>/<offset>_
:  an atom. Also with _.json_ (as JSON), _.frame_ (with its header) and _.d_ (see *VALUES AS FILES*)
|  _atoms/in/_
:  what you write here becomes an atom when you close the file. The name becomes a link to the atom, until the unmount
|  _roots/_
:  each root by its number, and in _by-time/_. _current_ is a link to the newest one. Replace it by a rename to publish
   another. _current.d_ and _<seq>.d_ lead to the values of the root's atom
|  _.ctl/_
:  the state of the store, and commands

Files in _.ctl/_ to read: _status_, _stats.json_, _metrics_ (Prometheus), _errors_, _lost_ (files whose bytes a repair has cut off),
_upload_ and _roots_ (a line of JSON for each root). To write to:

|[ _sync_
:< "1" makes everything durable; "disk" does not wait for the cloud
|  _flush_
:  "1" returns when everything is in the cloud; "last" first waits for a sweep that runs or is due
|  _seal_
:  "1" seals all open segments
|  _sweep_
:  "1" writes the names of ordinary files anew, and gives back the space of deleted ones
|  _prune_
:  see *protofs prune*
|  _accept_
:  a UUID takes a segment from _wal/in/_ without its checksums; "space" gives up changes of small files that version 0.1.0 made and that cannot be read;
   "cloud" confirms that an empty bucket is the right one

If these directories refuse something, _.ctl/errors_ says why.

*tar*, *cp -a*, *rsync -aX* and *zip -r* can copy all of them, also while programs write.

In a clone, names and sizes are there without a request to the cloud. Only atoms are not: _atoms/_ lists just the segments
that are on this disk. _atoms/<uuid>/_ works for the others, too, and fetches the segment. *grep -r* fetches everything. Add
*fuse.protofs* to PRUNEFS in _/etc/updatedb.conf_ to keep *updatedb* out of mounts.

A mount can be exported by NFS, with *allow_other*, and with an *fsid=* of its own in _/etc/exports_.

Segments, atoms and roots have extended attributes, which *getfattr -d* shows. To set them has no effect.

|[ _user.protofs.pointer_
:< _<uuid>/<offset>_ of an atom or a root, _<uuid>_ of a segment
|  _user.protofs.xxh3_
:  the XXH3-128 checksum of an atom's payload, of a root's text, or of a segment's sums
|  _user.protofs.durable_
:  "local=_N_ quorum=_N_ cloud=_N_": how many bytes, from the first one on, are on this disk, on a majority of the cluster
   (only its writer knows that), and in the cloud
|  _user.protofs.state_
:  volatile (not on the disk yet), open, sealed or damaged; of a root: published, or dangling (its atom is not there yet)
|  _user.protofs.format_
:  of an atom or a root: raw, json, msgpack, small-file, unknown
|  _user.protofs.store_
:  of the top directory: the UUID of the store

# VALUES AS FILES

An atom of JSON or MessagePack is also a directory, _atoms/<uuid>/<offset>.d/_. It has a name for each key of a map and each
index of a list. Maps and lists are directories, and other values are files. A reference to another atom (a map with
_transaction_id_ and _offset_, as ProtoBase writes it) is a symbolic link to the directory of that atom. Begin at
_roots/current.d_:

```
$ cd mnt/roots/current.d
$ ls
customers  version
$ cat customers/ada/address/city
Oslo
```

These directories are not listed, so that *find* and *cp -r* do not read every atom twice. They take no space.

|[ *in a key*
:< *in the name*
|  slash, percent sign, NUL, dots at the beginning
:  _%2F_, _%25_, _%00_, _%2E_
|  nothing: the empty key
:  _%_
|  more than fits into a name
:  the beginning, _%_, and a hash

An atom that is neither a map nor a list has one name, _value_. Atoms of more than 16 MiB, 1,048,575 values or 128 levels
cannot be read this way.

# ENVIRONMENT

*PROTOFS_DISK_PATH*
	How commits reach the disk: *io_uring*, *threads* (two parallel writes), *buffered* (without O_DIRECT), or *auto*,
	which takes the best one that works.

*AWS_ACCESS_KEY_ID*, *AWS_SECRET_ACCESS_KEY*, *AWS_SESSION_TOKEN*, *AWS_REGION*, *AWS_ENDPOINT_URL*, *AWS_CA_BUNDLE*,
*AWS_PROFILE*
	As for AWS's own tools.

*TMPDIR*
	Where blocks are cached that are fetched for a store which may not be written to. The default is _/tmp_.

# EXIT STATUS

*0*
	Done.

*1*
	The work failed, or something is damaged. A message says what, why, and what to do.

*2*
	Wrong use: the same command will fail again.

# LIMITS

|[ *machines*
:< one machine mounts a store, or up to seven as a cluster, of which one changes ordinary files. Others can mount read-only
   clones of its cloud
|  *ordinary files*
:  any number. Data that was deleted or overwritten stays in the cloud for *bucket_keep*
|  *an atom*
:  64 GiB; 2 GiB through _atoms/in_
|  *a segment in space/*
:  64 GiB
|  *space_root.\*.tmp in space/*
:  1,000 of 1 MiB each, in memory only. Other files there are like ordinary ones
|  *a store with a cloud*
:  524,288 segments. Beyond that nothing is uploaded, and _.ctl/upload_ says so
|  *ulimit -f*
:  a hard limit below 325 MB stops the daemon's writes, unless it has CAP_SYS_RESOURCE
|  *many small segments*
:  each one costs six flushes of the disk until its first bytes are durable, and seven when it is sealed
|  *copies of a disk*
:  the copy of a store with a cloud is recognized by its directory, volume, machine or hardware. A copy that keeps all four
   passes for the original
|  *restoring into a store that has files*
:  only the small files of _space/_ are taken over, and not if the daemon is killed at that moment. Restore into a new store
|  *O_PATH*
:  a descriptor with O_PATH does not keep an ordinary file or a symbolic link that is removed: *fstat* fails with ESTALE
|  *removed pipes and directories*
:  1,024 at once stay while programs use them. Further ones are gone for those programs, too
|  *links in atoms/in*
:  the newest 100,000. The atoms of older ones stay
|  *security*
:  checksums protect against accidents, not against somebody who can write to the store or to the cloud. protofs does not
   encrypt

# FSTAB

	/srv/store  /srv/data  fuse.protofs  noauto,user  0  0

With _mount.protofs_ in _/sbin_ the type can also be *protofs*.

# EXAMPLES

Make a store, mount it, and publish an atom:

	$ protofs init store++
$ mkdir mnt++
$ protofs mount store mnt++
$ echo '{"hello": "world"}' | protofs put mnt --format json -++
2502d813-457f-44df-8a98-75e6c880fcab/0++
$ protofs root mnt set 2502d813-457f-44df-8a98-75e6c880fcab/0++
$ protofs umount mnt

Publish a root from a script, unless somebody else has published one meanwhile:

	$ seq=$(protofs root mnt show --json | jq .seq)++
$ protofs root mnt set "$pointer" --expect "$seq" || echo "somebody was faster"

Back up a store that is in use, and try whether the backup can be restored:

	$ protofs backup /srv/data /backup/data --verify++
$ protofs restore /backup/data /tmp/store && protofs fsck --deep /tmp/store

Keep a copy in S3, see how far it is behind, and go on with it on another machine:

	$ protofs init /srv/store --cloud s3://bucket/store && protofs mount /srv/store /srv/data++
$ cat /srv/data/.ctl/upload++
$ protofs clone s3://bucket/store /srv/store --take-over && protofs mount /srv/store /srv/data

Drop the roots that are older than a month:

	$ protofs prune /srv/data --keep-roots 30d --yes

# SEE ALSO

*mount*(8), *fusermount3*(1), *fuser*(1), *jq*(1)
