protofs(1)

# NAME

protofs - a filesystem with the fsync of a local disk, replicated to peers and to S3

# SYNOPSIS

```
protofs create STORE|URL [MNT]
protofs init STORE
protofs fsck STORE|BACKUP
protofs mount STORE|URL MNT
protofs umount MNT
protofs owner URL|WHERE
protofs release STORE
protofs warm PATH...
protofs cache status PATH...
protofs cache pin PATH...
protofs cache unpin PATH...
protofs cache evict PATH...
protofs cache list MNT
protofs config get WHERE [SETTING...]
protofs config set WHERE SETTING=VALUE...
protofs snapshot create WHERE [NAME]
protofs snapshot list WHERE
protofs snapshot diff WHERE FROM [TO]
protofs snapshot rollback STORE NAME
protofs snapshot delete WHERE NAME...
protofs branch SOURCE DEST
protofs backup WHERE DIR
protofs restore DIR|URL STORE
protofs clone URL|WHERE STORE
protofs export STORE|URL|BACKUP [PATH...]
protofs log [PATH...]
protofs undo [STEPS] [PATH...]
protofs history PATH|URL|WHERE|DIR
protofs revert PATH...
protofs probe URL|WHERE
protofs destroy URL
protofs cluster start STORE MNT
protofs cluster create STORE
protofs cluster invite|wait|status|rotate WHERE
protofs cluster join|renew STORE TOKEN
protofs cluster renew STORE --new-authority
protofs cluster promote WHERE [MEMBER]
protofs cluster remove WHERE MEMBER
protofs cluster move STORE [MEMBER=HOST:PORT...]
protofs cluster coordinator WHERE [embedded|URLS]
protofs run MNT -- COMMAND [ARGUMENT...]
protofs nfs DIR
protofs put WHERE FILE...
protofs cat WHERE POINTER|NAME
protofs cat WHERE --all [DIR]
protofs ls segments|roots|cloud WHERE
protofs ls atoms WHERE SEGMENT
protofs root show WHERE [SEQ]
protofs root log WHERE
protofs root set WHERE POINTER|NAME
protofs root rollback WHERE SEQ
protofs prune WHERE --keep-roots=N|AGE
protofs ls|flush|scrub|gc WHERE
protofs status [WHERE]
protofs stats MNT [INTERVAL [COUNT]]
protofs key status|passwd|export|import WHERE
protofs bench [DIR]
protofs version
```

# DESCRIPTION

protofs keeps its data in a _store_, a directory on a local disk that holds a log of append-only _segments_. Beside files, a
store can hold immutable values called _atoms_. A _pointer_, *<uuid>/<offset>*, identifies an atom, and a _record_ is a name for one. The _root_ is the pointer that
was published last; everything written before it is durable before it becomes visible. Earlier roots stay readable.

_STORE_ is a store's directory and _MNT_ its mount point. _WHERE_ is either: commands reach a mounted store through its mount.
The _URL_ by which a store was mounted names it too, mounted or not. A store outside the state directory is found that way
only while you have it mounted. A command that acts on a whole filesystem refuses a file or directory in a mount, and a bind mount of one,
unless that is itself a store or a backup. These take it for its filesystem: *status*, *stats*, *flush*, *scrub*, *cat*, *ls*, *owner*, *probe*,
*config get*, *snapshot list*, *root show* and *log*, *cache list*, *key status*, *cluster status* and *wait*, and *export* with a _PATH_. A path in a snapshot never stands for the present: *cat* and *warm* read that
snapshot, and other commands that take a _WHERE_ refuse it.

*history*, *owner*, *export*, *clone*, *restore*, *fsck* and *probe* reach a _URL_ with the endpoint, credentials and other connection
options that its store has saved. The first three also use that store's key. Options and variables take precedence, and nothing
saved is used if they name another endpoint, profile or credentials file. *destroy* uses only what it is given.
Given a path in a mount, *history*, *revert* and *export --at* read the bucket through its daemon, and need no credentials. That is
open to root and the mount's owner. They connect themselves if they get a connection option, or if the daemon is denied.
A _URL_ names a whole filesystem, never a directory in it; one that lies inside another's prefix draws a warning.

Every command takes *-h*, *--help* and *--usage*; *-v*, *--verbose*; and *-q*, *--quiet*, which leaves only errors and hides
progress bars. Commands that print state take *-j*, *--json*. Where the list of commands or options is long, *--help* shows the
common ones, and *--help-all* shows all.

Options and the lines of _cloud.conf_ take these values. Units may be in either case, and may follow a space.

|[ _SIZE_
:< bytes, or *K*, *M*, *G*, *T* (powers of 1024): 64K, 1.5G, 50 GB
|  _RATE_
:  bytes per second: 10M, 10 MB/s; not 10Mb, which could be megabits
|  _TIME_, _AGE_
:  *ms*, *s*, *min* or *m*, *h*, *d*, *w*, or their words: 500ms, 5min, 1.5h, 7 days
|  flag
:  the name alone, or *=yes*, *true*, *on*, *1*, *no*, *false*, *off*, *0*

Without a unit, *flush_interval* and *upload_interval* are milliseconds, with a warning; *umount --wait* and *bench --time* are
seconds.

# CREATING AND MOUNTING

## create

Creates a filesystem in the directory _STORE_, as *init* does, or in a bucket, as the first *mount* of a _URL_ does. Given _MNT_, it makes
that directory and mounts the filesystem. It takes the options of both commands. If the filesystem exists, it changes nothing, prints the command that mounts it, and exits with 1.

Every command that makes a filesystem has the same defaults: *--layout records --compression zstd --undo yes*.
The options *recommended* and *portable* are accepted, and have no effect.

## init

Creates an empty store, accessible only to its owner. _STORE_ must be empty or missing. The options of *THE BUCKET* are accepted
as flags and saved in _STORE/cloud.conf_; values that a mount would refuse are refused here. The endpoints, region, profile, proxy
and CA bundle of the environment are saved too, so that a mount at boot finds the bucket. A variable that is set later wins over
such a line, which ends with *# unless in environment*. *clone* and the cluster commands do the same.

*-b*, *--block-size* _SIZE_
	The unit of upload: a multiple of 64K up to 64M (default 5M). It cannot be changed later.

*-L*, *--layout* standard|files|records
	With *files*, only the name _.protofs_ is reserved in the top directory. With *records*, the default, so is _atoms_, a symbolic link to
	_.protofs/atoms_. With *standard*, so are all views. Also for *mount*, *cluster create* and *restore*. *config set* changes the layout later.

*-n*, *--node* _N_
	The node number recorded in roots (default 1).

## mount [-f] [-o OPTION,...]

Mounts the store and returns when it is usable. A dead mount at _MNT_ is removed first. _STORE_ may be *mem:*, a volatile store
in memory. On SIGTERM, SIGINT or SIGHUP the daemon makes everything durable, uploads its backlog and exits. It logs to syslog or, with *-f*,
*--foreground*, to standard error. As process 1 of a container, it always stays in the foreground.

With a _URL_, such as *s3://*_BUCKET_*/*_PREFIX_ or *file:///*_DIR_, the store lies in _$XDG\_STATE\_HOME/protofs_, by default
_~/.local/state/protofs_. The first mount creates it, and saves the options of *THE BUCKET* in it, with the endpoints, region,
profile and CA bundle of the environment. An empty prefix becomes a new filesystem. One that another machine owns is mounted as a
read replica, unless *claim* or *take_over* is given. A store in that directory whose bucket was taken over is renamed to
_NAME.deposed-TIME_, and replaced by a replica.

Each option is also a flag: *-o ro,uid=1000* is *--ro --uid 1000*, and '-' equals '\_' in names. The options of *THE BUCKET*
replace those in _cloud.conf_, and the properties of *SETTINGS*.

*ro*, *read_only*
	Write nothing to the store, not even for crash recovery. A cluster member is mounted without its cluster.

*follow*
	Mount a clone as a read replica, which moves to each new recovery point of its bucket. It writes nothing there,
	but records its progress in the store, even with *ro*.

*store*=_DIR_
	With a _URL_: keep the store in _DIR_.

*encrypt*, *key_file*=_FILE_, *compression*=zstd|none, *--ask-passphrase*
	For the first mount of a _URL_, as for *init* and *clone*. Later mounts ask for nothing, and fail if the store differs.

*layout*=standard|files|records, *-L*, *block_size*=_SIZE_, *-b*
	For the mount of a _URL_ that creates the filesystem, as for *init*. Any other mount fails if the filesystem differs.

*node*=_N_, *-n*
	For the mount of a _URL_ that creates the local store, as for *init*. Any other mount fails if the store differs.

*--check-options*
	With a _URL_: only check the options and their combination, as for a new filesystem. This touches neither the bucket nor _MNT_.

*claim*
	Mount only as the bucket's owner: create the filesystem, resume this store's, or claim a released one. While another
	store holds the bucket, or it is unreachable, nothing is mounted: the command waits and says why, until a signal ends it.
	A stop uploads everything and releases the bucket. If it cannot, the daemon and *umount* exit with 1; finish with *release*.
	A store that was deposed is renamed to _NAME.deposed-TIME_ before it claims again. This needs a server with conditional
	writes, and excludes *ro*, *follow*, *take_over*, *take_back* and clusters.

*claim*=always|no
	A property, which *create* and a mount that creates the filesystem store. With *always*, a mount without *ro*, *follow*,
	*take_over* or *take_back* claims, unless its store holds the bucket already: that one mounts at once, even offline.
	Every stop of a writable mount releases. If it cannot, it keeps the claim, says so, and exits with 7.
	On an existing filesystem, either value and the plain *claim* override the property for one mount.

*claim_timeout*=_TIME_
	How long *claim* may wait (default 365d; 0: it tries once). The exit status is then 4 if the bucket is held, and otherwise 1.

*claim_from*=_ID_
	With *claim*: also take the bucket from the claim _ID_, which *owner* prints. What its store has not uploaded is left
	behind. Each mount with *claim* has a new ID, so the option can stay set.

*take_over*
	Make a clone, or a copied or moved store, writable, and fence the previous owner of its bucket. A clone catches up first,
	and warns unless that owner has stopped with everything uploaded.
	The mount fails if it cannot reach the bucket. It works once, also on a member, so it is safe in fstab: later mounts need no
	bucket, and if another store takes over, this one stays read-only.

*take_back*
	Reclaim the bucket from a store that took over and is out of use. Never put this in fstab. If that store has uploaded
	data, a _STORE_ stays read-only. A mount by _URL_ then renames its store to _NAME.deposed-TIME_, and goes on with the
	bucket's state. If the bucket is unreachable, the mount fails, and a cluster's leader is read-only.

*mkdir*
	Create _MNT_ and its parents if they are missing. For systemd's units, where no shell runs, *mount* also expands a leading
	_~_ or _~USER_ in its arguments and in the paths of its options.

*no_create*
	With a _URL_ or *cluster start*: fail unless the local store exists, instead of creating one. Use this in fstab.
	With *claim*, it forbids only a new filesystem.

*repair*
	With a _URL_ and *claim*: first check the structures of the local store, and repair them if that loses nothing. If damage remains,
	a new clone replaces the store, which is renamed to _NAME.deposed-TIME_. That happens only
	if the bucket is released, or *claim_from* names its holder. Otherwise, a damaged store that holds the bucket is not mounted,
	and the exit status is 5. With *claim_from*, a holder that is older than its bucket is replaced too.

*reconfigure*
	With a _URL_: let an option end when it is no longer given. The mount rewrites this machine's settings in _cloud.conf_ from its
	options and environment, except *endpoint*, *key_path* and *server_id*. If it creates the store, options such as
	*snapshot_interval* last until the unmount, as on any later mount; *durability* is still stored. Properties that the
	filesystem has stored, such as *quota*, stay until *config* changes them.

*flush_interval*=_TIME_
	How soon data becomes durable without *fsync* (default 1s).

*strict_root*
	Refuse a root whose atom is not written yet (ENODATA), instead of publishing it when the atom arrives.

*fence_root*
	Only the holder of _space/space_root.lock_ may publish a root through _space/_. It must share the daemon's PID namespace.

*noprotect*
	Allow the removal of segments that a retained root may need. A segment
	that a record or a snapshot needs still stays.

*uid*=_USER_, *gid*=_GROUP_
	The owner of _space_, _wal_, _atoms_, _roots_ and _.ctl_ (default: the mounting user).

*allow_other*
	Admit other users, subject to file modes. Users other than root need *user_allow_other* in _/etc/fuse.conf_.

*idmap*
	Allow id-mapped mounts of this mount, as containers in a user namespace use them. Needs *allow_other* and Linux 6.12.

*force_owner*[=_USER_:_GROUP_]
	Show every file as the mount's owner's, and check permissions accordingly. The stored owners stay. A value also sets *uid* and *gid*.
	It cannot be combined with *suid* or *dev*.

*private_views*=yes|no
	Close records, atoms, roots, segments, _space/_ and snapshots to the other users of *allow_other* (default yes). With *no*, they can read
	all records, and earlier versions by the modes of that time.

*snapshot_interval*=_AGE_, *snapshot_keep*=_AGE_
	Take a snapshot in each interval in which something has changed; in a cluster, on the leader. Keep the newest 24, then one an hour for a day, one a day
	for 30 days, and one a week, up to the age *snapshot_keep* (default 30d). The last one before a pause stays too.
	Snapshots made by users are never deleted. Whatever the date, a snapshot ages at most 24 times as fast as time passes, plus a day for each mount.

*undo*=yes|no, *undo_keep*=_AGE_
	With *yes*, which a new filesystem has, keep a journal of all changes for *log* and *undo*, with the files that they have destroyed.
	Those stay until a mount has run for a day, and at most for *undo_keep* (default 7d). Also take a snapshot _undo-TIME_ every five minutes
	in which something has changed, and at an unmount. These are thinned likewise, up to the age *undo_keep*. Both are uploaded.
	They never make a write fail: when space is short, they are deleted, and *status* says so. *no* deletes the journal.

*changes_keep*=_AGE_|off
	Keep the changes of records this long, for *cat --all --follow* (default off). *off* deletes the changes.
	Above a day, it also extends the journal's entries, and so the cursors of *log --after*.

*collect_atoms*=yes|no
	Run *gc --atoms --compact* in the mount, at most hourly, once replaced records and dead atoms exceed 64 MiB and a quarter of all
	atoms (default no). *status* shows both. It needs *undo*=yes, and keeps what snapshots, roots, the journal and the change feed
	need. An atom whose pointer is stored only elsewhere is deleted.

*scrub_interval*=_AGE_|off, *scrub_bucket*=yes|no
	Verify and repair the local disk in the background this often (default 30d); in a cluster, on every member. With
	*scrub_bucket*, the owner also downloads and verifies its bucket (default no).

*quota*=_SIZE_
	Limit the data of files and atoms: at least 1M (default: none). Growth beyond it fails with EDQUOT; overwrites and deletions
	pass. Snapshots, metadata and garbage do not count. *df*(1) shows the quota as the size.

*auto_unmount*
	Unmount at once if the daemon dies.

*restart*[=no]
	Mount again if the daemon dies. This and *guard* are the default for root at a mountpoint of _/etc/fstab_, unless its line
	has *user* or *users*.

*guard*[=no]
	Make the empty directory beneath the mount immutable, so that writes fail while nothing is mounted. It stays so until
	*chattr -i*, or a mount with *guard=no*. Needs root.

*same_machine*
	Accept new hardware, such as that of a resized virtual machine, where neither the bucket nor the other members can prove
	that the machine is no clone. Never put this in fstab.

*log*=_FILE_
	Log to _FILE_, which is reopened after *logrotate* renames or removes it.

*http*=_HOST:PORT_, *http_public*
	Serve _/metrics_, _/healthz_, _/readyz_, _/leader_ and a status page on a loopback address. Only root and the mount's owner get the page.
	*http_public* allows any _HOST_, or \* for all. There is no password or TLS, and the status page is off, since errors name files.

*size*=_SIZE_, *cache_size*=_SIZE_
	Memory for a *mem:* store (1G), and for verified data (8M).

*segment_size*=_SIZE_, *blob_max*=_SIZE_
	The length at which a new segment of atoms starts (1G, at most 64G), and the largest atom in _atoms/in_ (2G).

*read_ahead*=_SIZE_, *max_read*=_SIZE_
	The kernel's read-ahead (8M), and its largest read request (1M, the maximum). More than 128K of read-ahead needs root.
	For any user, the daemon itself also reads ahead of sequential readers.
	With a bucket and less than 2 GiB of available memory, the default read-ahead shrinks in proportion.

*receivers*=_N_, *spin*=_MICROSECONDS_
	Workers that wait for requests (one per two CPUs, and two more while requests overlap an *fsync*), and how long they
	poll before sleeping (50; never during such an overlap or on a busy machine).

*stop_timeout*=_TIME_
	How long the daemon may upload its backlog after an unmount or a signal (default 4min; 0: not at all). It gives up
	earlier if the bucket refuses, and at a second SIGTERM or SIGINT. After 8 s without progress it gives up too, unless
	this option or *claim* is given outside a cluster. Commands that need the
	store wait meanwhile, and *status* shows only what is left.

*election_timeout*=_TIME_
	A follower starts an election after one to two times this without a heartbeat: 1s to 1min (default 1500ms). A leader
	steps down after three times this without a majority. Use the same value on all members.

*run_handover*=yes|no
	Whether a leader hands over if *protofs run* is missing or failing there (default yes). For maintenance, set it to no
	with *protofs config set*.

*writers*=leader|any
	With any, every member can write files, and sees a change as soon as it returns (default leader). Locks exclude all members, and a
	member without a leader waits, even to read. The option is stored if the filesystem has no value yet. A follower
	refuses it if its leader lacks it. To change it, run
	*protofs config set*, and mount each member again.
	It excludes *durability*=local and *fence_programs*.

*fence_programs*
	When this member stops leading, all open files and working directories below the top become stale. A process whose
	working directory is stale, or in a dead mount, can change no file by any path, so a server that outlived a failover
	cannot corrupt its successor's data. It is for servers that *protofs run* does not start; a cluster refuses such a
	PostgreSQL without it. As root or with *allow_other*, it needs CAP_SYS_PTRACE.

*debug*
	Print every request. Implies *-f*.

With *-o dirsync*, each change of a file or directory except a write is durable when it returns; with *-o sync*, a write is too.
*noexec*, *allow_root* and SELinux's *context=* options are passed to FUSE. A later *exec* or *async* cancels its opposite; *ro* overrides *rw*.
Access times follow *relatime* (the default), *noatime*, *nodiratime* or *strictatime*. *noauto*, *\_netdev* and the like are for *mount*(8).

Mounts are *nosuid* and *nodev*, unless root gives *suid* or *dev*, as a chroot needs. Whoever can write to the store or the bucket
can then become root. In fstab and for *mount*(8), which does not pass these options on, write *allow_suid* and *allow_dev*.

Mounts store access times as with *lazytime*. An option that cannot have an effect draws a warning:
*mand*, *iversion*, *silent*, *nolazytime*, *norelatime*, and one that lacks its prerequisite, such as *bandwidth* without a bucket.

*mount -o remount* can switch *ro*, *noexec*, *nosuid*, *nodev*, *sync* and the options for access times. It warns that the daemon keeps all others.

*mount*(8) runs *protofs* _STORE_ _MNT_, so _/etc/fstab_ can hold the line below; with _/sbin/mount.protofs_, also as type *protofs*.

	/srv/store  /srv/data  fuse.protofs  \_netdev,nofail  0  0

## umount

Unmounts, waits until the daemon has uploaded its backlog (see *stop_timeout*) and closed the store, and reports what the
bucket lacks. Fails if data could not be made durable locally, or a daemon with *claim* could not release.
The exit status is 7 if the store is unmounted, but its bucket lacks changes or was not released, or may do so because the daemon had died.
A backlog is no failure with *stop_timeout=0*, or on a member whose cluster goes on. It is also 7 on a leader whose majority lacks changes.

*-l*, *--lazy*
	Detach even if files are open. They stay usable until they are closed.

*--shared*
	Do not wait if a bind mount or a container keeps the store mounted. *umount*(8) runs this form, through
	_/sbin/umount.fuse.protofs_.

*--allow-data-loss*
	Unmount even if the store was deleted or moved. The mount may then have the last copy of the files.

*-w*, *--wait* _TIME_
	How long to wait for the daemon (default: 60s beyond the upload; 0 does not wait).

*--flush*
	Wait for the upload first. If that is interrupted or cannot finish, the store stays mounted. The exit status is 7 if later
	writes did not reach the bucket.

## owner

Prints the bucket's state, the host that wrote last, the ID of its claim, and the time of the newest recovery point. It only reads.
The state is *empty*, *held*, *stopped*, *released*, *restoring* or *destroying*. A stopped owner has uploaded everything, but keeps the bucket,
and may have written offline since. Without its store, an encrypted bucket needs *--key-file* or *--ask-passphrase*.

## release

Uploads an unmounted store and releases its bucket, as the stop of a mount with *claim* does. The store becomes a clone that
keeps its data. After *init*, this creates an empty filesystem. The command needs no FUSE, and can be repeated: it does nothing
to a clone that does not hold the bucket. It exits with 4 if the store was deposed.

*--repair*
	First check the structures of the store, and repair them if that loses nothing. If damage remains, release nothing, and exit with 5.
	Without this option, a release continues as a mount does: it restores missing segments from the bucket, and warns that
	writes since the last upload may be lost.

To change a released store without a mount, add *--claim* to *put*, *root*, *prune*, *gc*, *snapshot* or *config set*. The command
claims the bucket, does its work, and releases the bucket even if the work fails. It does not wait: the exit status is 4 if another
store holds the bucket. If it is interrupted, repeat it. The option has no effect on a mount, or if the command only reads.

## flush

Waits until everything written to the mount is in the bucket. That includes what the bucket has lost, as found by the audit that
each mount runs at its start and daily. It does not wait for the audit of a bucket with more than 8,192 objects.
If the store is not mounted, the command uploads its backlog itself. During an outage it waits until it is interrupted.
A stalled upload is retried at once, so a new login takes effect. A follower waits for the upload of its leader.

## warm

Fetches files and directories of one mount from the bucket into its cache. Fetches nothing if their blocks
exceed the cache's present limit. It follows no symbolic link below _PATH_, and enters a snapshot only if _PATH_ names it.

## cache status|pin|unpin|evict|list

Shows or chooses which ordinary files of a mount with a bucket are on this disk. Only the mount's owner and root may use it.
Each action prints a row for each _PATH_, with everything below it; *list* prints one for each pin. With *--json*, the rows are an array of
objects with _path_, _files_, _local_bytes_, _cached_bytes_, _remote_bytes_, _pending_bytes_, _uploaded_, _pinned_ and
_used_ns_. Eviction goes by that time, in nanoseconds since 1970: the last use of the coldest local data, or 0 if none can be evicted.
Unusual names are escaped as by *snapshot*.

Local and cached bytes are on this disk, and remote ones only in the bucket. Pending bytes are local, and not known to be uploaded.
_uploaded_ is *yes*, *no*, *data* if the bucket has the contents but lacks some recent metadata of the filesystem, or *unknown*
on a mount that does not upload.

*pin* downloads _PATH_, and keeps whatever has that path on this machine's disk until *unpin*. It refuses pins beyond half of the store's
space. If only the download fails, the pin stays, and the mount keeps trying.

*evict* uploads the named files, and frees their disk space. Other files stay on this disk, and so do pinned files below a _PATH_.
It fails if some of the data cannot be evicted yet, or if more than half stays because other files need the same chunks.

## status [-a|--all] [--check] [-w|--watch [-n|--count N]]

At a terminal, prints the health, the upload backlog, what takes the space, the bucket and its traffic, how far back one can go, and the
daemon's version. The line _local_ is what *du* finds in the store; its overhead is the reserve for a full disk, preallocation and checksums.
A pipe, or *--all*, also gets the lines of _.protofs/.ctl/status_: roots, commits, members and what is not yet durable. With *--check*, the exit
status is 1 unless the health is *ok*. If the daemon does not answer within 20 s, the command fails.

Without _WHERE_, it lists your filesystems with their backlogs: those that you have mounted, those in the state directory, and those
from *create*. A further line gives the reasons of a health that is not *ok*. *--json* then prints an object per line, with _store_, _mountpoint_ and _status_.

*--watch* repeats the output every second, or _N_ times.
*-v* also lists every file that is known to be damaged, in the present and in each snapshot; in JSON, as _damage_.

The line _records_ has the directory of the records, and estimates the space of replaced ones. In JSON they are
_records_directory_, relative to the mountpoint, and _unnamed_atom_bytes_.

The line _bucket_ has the bytes that are live in the bucket, the history that only *bucket_keep* retains, and the upload of the last
24 hours. All are bytes as stored, after compression and encryption, and only the mount that uploads knows
them. In JSON they are _live_bytes_, _history_bytes_ and _daily_upload_bytes_ of _cloud_, and null while unknown.
_daily_download_bytes_, _daily_requests_ and _daily_puts_ cover the same hours. They include earlier mounts that uploaded and stopped cleanly.

## stats [-i|--interval TIME] [-n|--count N]

Prints a line every _INTERVAL_ (default 1s): the bytes a second that were read, written, uploaded and downloaded, the fsyncs a
second, and the median and 99th percentile of their latency. Reads from the kernel's page cache do not count. It ends after _COUNT_
lines or when _MNT_ is unmounted, and fails if the daemon dies. *--json* prints an object per line, with _time_, _seconds_, _read_,
_write_, _upload_, _download_, _fsyncs_, _fsync_p50_seconds_ and _fsync_p99_seconds_; the last two are null without an fsync.

It also prints the kernel's requests a second, with the shares of the three most frequent kinds and of the three busiest programs. Processes of
one name count together, under the last one's ID. Writeback, and processes in other PID namespaces, count as _unknown_. Programs are
counted only while *stats* runs, for up to a minute of each interval. In JSON, _requests_ has the rate of each kind, and _programs_ has _name_, _pid_ and _share_.

# SETTINGS

*durability*, *upload_interval*, *bucket_keep*, *snapshot_interval*, *snapshot_keep*, *run_handover*, *writers*, *quota*, *scrub_interval*, *scrub_bucket*,
*layout*, *undo*, *undo_keep*, *changes_keep*, *collect_atoms*, *claim*, *sse*, *sse_kms_key* and *storage_class* are
_properties_: they are stored with the filesystem, and hold after a remount, failover, take-over, clone, restore or rollback.

The options of a command that creates a store set them, and so does a line of _cloud.conf_, except for *layout*. So *init* and *clone* also take
*--quota*, *--undo*, *--undo-keep*, *--changes-keep*, *--collect-atoms*, *--snapshot-interval*, *--snapshot-keep*, *--scrub-interval*, *--scrub-bucket*, *--writers* and *--run-handover*. Other mount options override them for
that mount. Of those, a longer retention is also stored, as is the first *writers*, *sse*, *sse_kms_key* or *storage_class*.
Only *config set* shortens a stored *bucket_keep*, *changes_keep*, *snapshot_keep* or *undo_keep*: a shorter option or line is ignored, with a warning.

*none* and *off* restore the default of any setting, unless they are among its values or could be a name, as for *profile* and *log*.

Long options cannot be abbreviated.

## config get|set [-w|--wait TIME] [--claim]

*get* prints the properties, encryption, compression and this machine's bucket settings. The source of each is *option*, *filesystem*,
*cloud.conf*, *fixed* or *default*. With *--json*, each has a _value_, which may be empty if it is unset, a _source_ and a _default_.

*set* changes properties at once, on the owner or any member of a cluster. An empty _VALUE_ restores the default. Returns when the change is durable and
uploaded. After _TIME_ (default 5min) it fails, but does not take the change back.
On an unmounted store, *set* also changes the other settings of *THE BUCKET*, in _cloud.conf_. One command cannot change both kinds.
On a writable mount, it can change *upload*, *bandwidth*, *download_bandwidth*, and *disk_max* from one size to another.
It refuses *none* and *off* if they would shorten a retention.

On a mounted member, *set cloud=*_URL_ adds a bucket to the whole cluster. It also takes the settings that are needed to reach the bucket, such as *endpoint*
and *credentials*. All members must be mounted, and each must be able to write to the bucket, which must be unused. They save the settings
and reopen their stores, which affects open files as a failover does. Repeat the command if it was interrupted. *flush* waits for the upload.

# SNAPSHOTS

## snapshot create|delete|list|diff|rollback

*create* takes a read-only snapshot of the files, the records and the root, and prints its name, by default the time. *delete* deletes snapshots, up to the
first that fails. With *-n*, *--dry-run*, it only prints the file data and records that they would free together.
*list* shows them, oldest first, with the data that each holds alone.

*diff* prints the paths that were added (+), removed (-) or modified (M) between two snapshots, or since _FROM_. Control characters and
backslashes appear as octal escapes. In JSON, a name that is not UTF-8 is null, and _base64_ has its bytes.

*rollback* atomically returns the files of an unmounted store to a snapshot, and waits for the upload. Snapshots, atoms, roots and _space/_
stay, but *--atoms* also reverts the records and publishes the old root. Without *--discard*, the present is first saved as a snapshot. Cluster members are refused.
A released store needs *--claim*; see *release*.

# ATOMS AND ROOTS

## put [-f|--format raw|json|msgpack] [--name PATH [--if-match POINTER | --if-absent]] [--lines [--key FIELD [--keep-last] | --names] [--into DIR]] [--claim]

Stores each _FILE_ ('-' is standard input) as an atom, and prints its pointer once it is durable. Stops at the first failure.
JSON and MessagePack are validated; JSON is UTF-8, with or without a byte-order mark.

*--name* _PATH_
	Store one _FILE_, by default standard input, as the record _atoms/by-name/PATH_, and create the directories that are missing.
	The extension selects the format. A failure or a kill leaves the old record. It needs the permissions of a rename within the record's directory.

*--if-match* _POINTER_, *--if-absent*
	With *--name*: store it only if the record has this pointer, or does not exist. Otherwise print the present pointer, if there
	is one, and exit with 8.

*--lines*
	Read JSON Lines, by default from standard input, and store each line as a record in _atoms/by-name_.
	A bad line ends the run: the message has its number, and counts the records before it, which are durable.

*--key* _FIELD_
	Name each record _VALUE_.json, after the string or number in this field. Dots select a nested field, as in *user.id*, and
	MongoDB's ids are unwrapped. It replaces a record of that name, unless the two are equal. Two different lines with one key fail.
	Without this option, every line gets a new name.

*--keep-last*
	With *--key*: accept lines that have the same key, and keep the last.

*--names*
	Read the lines of *cat --all --exact*, and restore their names, bytes and formats. Deletions from a change feed are applied too.

*--into* _DIR_
	Store the records below _atoms/by-name/DIR_, and create the directories that are missing.

*--save-cursor* _FILE_
	With *--names*: keep in _FILE_ the position that the input's feed has durably reached, for *cat --after*. Since a feed is
	then repeated from there, a conflict between a record and a directory gives only a warning. A feed that begins anew
	needs a destination without records.

## cat [-j|--json | -F|--frame] [--all [DIR] [--names | --exact] [-f|--follow] [--after CURSOR]] [--snapshot NAME] [--at TIME]

Prints an atom: its payload, indented JSON (base64 for raw data), or the stored frame with its header.
Give its pointer, or its _NAME_, which is a path below _atoms/in_.
If _WHERE_ is a path in a snapshot, the names are those of that snapshot. For a _NAME_ or *--all*, _WHERE_ can also be a backup or
a bucket's URL, which is read as by *export*, and takes its options for keys and connections.

*--all*
	Print all named records, or those below the directory _DIR_, as JSON Lines. A record that cannot be printed is reported, and makes the exit status 1.

*--names*
	Print each record as an object with *name*, *pointer* and *value*.

*--exact*
	As *--names*, but keep every byte and the format, and print directories too. *put --lines --names* reads these lines.

*-f*, *--follow*
	As *--names*, then print a *cursor*, and then each change with its own, in the order of the commits. A removed name has *deleted*.
	It needs a mount, which may be a follower or a replica, and *changes_keep*. Only root and the mount's owner can read the changes.

*--after* _CURSOR_|start|now
	Print the changes after _CURSOR_; *start* begins with all records, and *now* with the present cursor. Without *--follow*, end at the
	present; the last line has the next cursor. If changes are missing or were undone, the exit status is 6: start again.

*--snapshot* _NAME_
	Read the records of this snapshot.

*--at* _TIME_
	Read the newest state that is not after _TIME_, as *export* does.

## ls [segments|atoms|roots|cloud]

Lists segments (the default), a segment's atoms, the retained roots, or the bucket's objects, which costs one request each.
An object's size is that before compression and encryption, so it differs from what the provider stores and bills.

## root show|log|set|rollback [-n|--count N] [--claim]

*show* prints the newest root or root _SEQ_, and *log* the newest _N_ or all roots. *set* publishes a pointer or the atom of a _NAME_ in
_atoms/in_, and *rollback* the pointer of an earlier root, after making all earlier writes durable. A root does not follow later changes of that name.

*-e*, *--expect* _SEQ_
	Compare-and-swap: publish only if _SEQ_ is still the newest root (0: there is none).

## prune -k|--keep-roots N|AGE [-y|--yes] [-n|--dry-run] [--claim]

Drops all roots but the newest _N_, or those younger than _AGE_. The newest always stays. A dry run is the default, and overrides *--yes*.

## gc [--all] [-a|--atoms [--compact] [-f|--force]] [-n|--dry-run] [--claim]

Frees the space of deleted and overwritten files now. *--dry-run* only prints an estimate,
which includes the most that would be downloaded from the bucket.
In a restored store, the collection is postponed until a file has been changed.

Of the files that the journal keeps for *undo*, it deletes those of 1 MiB or more that had lived for under a minute, and damaged ones.

A segment that is 90 % live stays, unless it has corrupt or lost bytes. *--all* deletes the whole journal, so that no earlier
command can be undone, and rewrites every segment that holds any deleted
data or name. As far as the free space allows, it also defragments the files on the local disk. Programs may keep writing.
A segment whose damaged bytes a file or snapshot still needs always stays, and is reported as _blocked_.

*--atoms* also removes the closed segments that predate the oldest kept root, and that no kept root reaches. It follows
*<uuid>/<offset>*, and maps of _transaction_id_ and _offset_, in atoms of JSON, MessagePack or text. Pointers in binary data, in files or
elsewhere protect nothing. A missing atom stops the run, but maps that may be plain data are only counted, as _ignored_.
If clients may be running, that root must be ten minutes old; *--force* declares instead that no open transaction began before it.

Each name in _atoms/in_ protects atoms as a root does, and names without an atom are counted as
_dangling_. Without a root, all segments that no name reaches are removed. That needs *--force* if one of them is less than ten
minutes old, or comes from a client or a restore. With a root, segments of later records stay for ten minutes, or until *--force*.

*--compact* also frees single atoms, by rewriting each closed segment that takes more than 1.25 times its live atoms; with *--all*,
each one that has a dead atom. Live pointers stay valid, and reading a freed atom fails. With *--force*, it includes every closed
segment that is ten minutes old.

# CHECKS AND BACKUPS

## fsck

Checks an unmounted store: its log, and the link counts, directory entries and extents of its files. Each problem is one line.
Nothing is changed without *--repair*. If the metadata is only in the bucket, checking the files needs *--cloud*.
*--cloud* checks the current state. To verify an earlier one, use *fsck* _URL_ *--at* _TIME_.
With *--cloud*, it fails if the store is outdated: a mount would be read-only, or the bucket has removed data of this clone.

A _BACKUP_ is anything that *restore* takes. The command reads all of it, changes nothing, and names what is damaged or missing.

*--at* _TIME_
	The state of the _BACKUP_ to check, as for *restore*.

*-d*, *--deep*
	Verify every local byte; with *--cloud*, every object too.

*-r*, *--repair*
	Restore corrupt and missing data from the bucket and *--from*. Data that has lost its checksums or was unsealed at a crash
	is given up if no copy has it; other data stays marked as corrupt. Reading either fails with EIO. _STORE/lost+found/_ keeps
	what is given up, and a root whose atom is lost gives way to an older one. Nothing is given up while the bucket is unreachable.

*-f*, *--from* _DIR_
	A backup or another mount to repair from. Implies reading every byte; only data that matches its checksums is taken.
	A client's segment must also match a checksum of the store or the bucket, unless you add *--allow-data-loss*.

*-c*, *--cloud*
	Also check each object's size and checksum. With *--repair*, upload missing ones again and, as the owner, corrupt ones and lost
	manifests. A released store claims its bucket for the repair and releases it again, unless another store has written since.

*--claim*
	With *--repair*, claim the bucket of a released store, and release it afterwards. *--cloud* and *--allow-data-loss* imply it.

*--attach-bucket*
	With *--cloud --repair*, confirm that the empty bucket is the right one, and upload everything again. Run it on the last
	machine that had the filesystem mounted: an empty bucket cannot tell whether there was a later owner.
	A bucket whose manifests are all corrupt needs the same confirmation.

*--allow-data-loss*
	With *--repair*, *give up for good* all bytes that no copy has, the changes after a gap in the metadata log and, with
	*--cloud*, data that the bucket has lost. Without *--repair*, name exactly what that would lose; this dry run keeps its
	writes in *TMPDIR*. Reads every local byte. *-a*, *--accept* allows only local losses, and *-g*, *--give-up* only the bucket's.
	It also lets the repair give new checksums to bytes that have neither a checksum nor a copy, and take
	bytes from *--from* that no checksum confirms. Both are named as unverified, and the exit status is 3.

## scrub [-c|--cloud [--quick]]

Verifies every durable byte past all caches, also while the store is in use, and names the damaged files. A mount repairs
corrupt data from its bucket or cluster. Neither repaired data nor a loss that *fsck* has accepted counts as a problem. The result is
stored for *status*. *--cloud*
also reads every object, and makes a mount replace missing and corrupt ones. A mount does this with its own credentials. *--quick* compares only their sizes and recorded checksums.

## branch [-s|--snapshot NAME]

Creates the directory _DEST_ as a writable copy of the directory _SOURCE_ at one instant, or as it is in the snapshot _NAME_. Both lie
in the same mount, and share their data. Attributes, ACLs, holes and hard links are kept, as by *cp -a*. Without *--snapshot*, it
needs root or the owner of the mount.

_DEST_ appears only when it is complete, and is durable on return. If the command is killed, repeating it removes the temporary
snapshot and directory, both named _.protofs-branch-HASH_.

## backup [-V|--verify]

Copies the store to plain files in _DIR_, incrementally and while it is in use. New data is verified and read back; with
*--verify*, all of it is, and what is corrupt is copied again. An interrupted backup is still the previous one. Once the new state is recorded, the segments that
it does not need are deleted from _DIR_. It waits for other commands that use _DIR_, and they wait for it. _DIR_ is always a local path; a new one of the form _HOST:DIR_ is refused.

It fails if data cannot be made durable (the rest is copied), if a segment is corrupt (the old root stays), or if
_DIR_ belongs to another filesystem. Any store of the same filesystem continues the backup. If it may lack
something that the backup has, the previous state is kept in _DIR/before-loss-TIME_.

It refuses a learner. It copies what there is, and then fails, on a member that is behind or has no leader or majority, on a stale
replica, and on a store that has lost changes or is only partly restored.

## restore

Creates a verified store from a backup, a plain copy of a mount, a ProtoBase directory, a bucket or its download. _STORE_ appears
only when it is complete. Restored segments are read-only. If a file cannot be restored, the
command names it and fails.

In a file copy of a mount, atoms, names and the root are verified, and files are taken as they are. A directory with only
ordinary files needs *--allow-data-loss*, because nothing shows whether it is complete.

A file copy with atoms has the properties of the original, except those of its cluster, claim and provider. Any other file copy gets those of *create*.

With *--at*, a store or a mount that has a bucket stands for that bucket. Only its recovery points count, not the snapshots.
A bucket is only read, with the options of *THE BUCKET*. _STORE_ is writable. Without *--cloud*, it holds all data, and has no bucket.

*--cloud* _URL_
	Upload to this empty prefix during the restore, and evict above *--disk-max* (default auto), so that the data need not fit on the
	disk. Takes the options of *THE BUCKET*, as *init* does; connection options apply to both buckets. Nothing can open the bucket
	before the restore has finished. After a failure, *destroy* it, and repeat the command.

*--at* _TIME_
	As for *clone*. A backup holds one state, and a copy of _wal/_ one for each of its point files.

*-a*, *--allow-data-loss*, *--accept*
	List what is missing or unverifiable, and restore the rest: segments without a valid _.sum_, an unfinished first
	backup, or a bucket with missing or corrupt objects or manifests, as for *clone*.

## clone

Creates a read-only store from the newest state in the bucket, which a store or mount may name. Data is fetched on demand. Takes *--node* and the options of
*THE BUCKET*, as *init* does. It inherits the properties of *SETTINGS*. If
_STORE_ is an unmounted clone of _URL_, it is brought up to date.

*--full*
	Download everything into the store now. Run it again to resume. The data must fit into *disk_max*.

*--at* _TIME_
	Use the newest state that is not after _TIME_: "10 minutes ago", "yesterday 14:00", "2026-01-31 14:00" (local time),
	RFC 3339, @_SECONDS_, or what *date*, *ls -l*, *stat* and *git log* print. Ambiguous spellings such as 6m and 01/02/2026 are refused. Such a clone can neither follow nor
	take over.

*--take-over*
	Make the clone writable, and fence the previous owner.

*-a*, *--allow-data-loss*, *--accept*
	Download and verify every object, list the lost files, and clone the rest. A missing or corrupt object costs only its
	own bytes, which give EIO. A lost manifest is rebuilt from the others and the listing, except with *--at*. If the atom of
	the root is lost, the newest whole root replaces it. With *--take-over*, the bucket records the losses for good. Without
	it, the bucket is only read, and the clone can neither follow nor take over later.

## export

Copies all files, or each _PATH_, out of an unmounted store, a bucket or a backup. It needs neither FUSE nor root, and only reads
the source. A _PATH_ starts at the top of the filesystem; if it is not found there, it may begin with the source's mount point.
Takes the options of *THE BUCKET*, and *--key-file* or *--ask-passphrase*.

Modes, times, links, holes, special files, extended attributes and ACLs are preserved. If the store has atoms, _.protofs/space/_ gets their
segments, _space_root_ and the auxiliary files, and _.protofs/atoms/in/_ gets a regular file for each stored name. With the layout
*standard*, both are in the top directory. *cp -aT* into a new mount of the same layout brings them back; *restore* does not.
A file that cannot be read and verified is named and left out. The exit code is
then 1, as it is if an attribute is lost or the source's metadata is damaged, or if your store of that bucket has a backlog that is not being uploaded.
On a disk without hard links, each name gets a copy.

*--to* _DIR_
	Write each _PATH_ to _DIR/PATH_. Existing directories keep their attributes, and symbolic links in _DIR_ are not followed. A file's
	name starts with _.protofs-partial-_ until it is whole. Only root preserves devices, other users' ownership and set-id bits, and
	_trusted_ and _security_ attributes. Directories may be 1023 levels deep. The same command resumes a killed export;
	after a reboot, add *--overwrite*.

*--tar* _FILE_
	Write a pax archive with numeric owners, without sockets or an entry for the top directory. For -, write to standard output,
	which must not be a terminal. Each file is then read twice, since a stream cannot take a damaged one back.

*--at* _TIME_
	Use the newest state that is not after _TIME_. Given a store, which may then be mounted, that is a snapshot or a recovery point of
	its bucket, as for *revert*. If the bucket cannot be read, _TIME_ must be that of a snapshot. For a URL or a backup, it is a recovery point.

*--snapshot* _NAME_
	Export the files, records and root of this snapshot.

*--skip-existing*, *--overwrite*
	Keep, or replace, a file that the destination already has. By default it is kept, and counts as an error.

## log [-n|--limit N] [--since TIME] [-a|--all] [-f|--follow] [--after CURSOR]

Lists the commands that have changed files or records in a mount, or in each _PATH_, newest first. Without a _PATH_, the mount is that of the working
directory, or else your only one. A line has the _STEPS_ for *undo*, the time, the user and host, the programs, and their effect. A _step_ is the changes of one
process within one second. It needs *undo*=yes. Other users than root and the mount's owner see their own changes, those of their files, and those in directories that they could list.

It prints the newest _N_ lines (default 20), or all after _TIME_. *--all* prints all commands and paths, and folds no repeated ones.

*--follow* and *--after* print a change feed instead, also on a follower or replica. Each line means that its path must be read again, and a directory with all
that is in it. Lines can repeat, and come about a second late. _CURSOR_ is one that the feed has printed, *now*, or *start*, which with *--json* begins with a line
for each _PATH_. Without *--follow*, the feed ends at the present. If changes are missing or were undone, the exit status is 6: use *start* again.

## undo

Reverses the changes of your last command, or of _STEPS_, and keeps all other changes. With a _PATH_, it undoes only what lies there.
_STEPS_ is a number from *log*, a range such as *12-15*, or a list such as *12,15*. *12+* is step 12 with the rest of its command.

If names only come back, it acts at once. Otherwise it shows its plan, and asks. Without a terminal, it prints the command that does it, and fails.
If a file has changed since, is open for writing, or was not kept, nothing changes, and the exit status is 8. An undo can itself be undone.
After an interruption, repeat it with the same _STEPS_.

The journal does not keep overwrites in files above 8 MiB or in files that are written without a pause, nor most files that one process
makes and deletes within a second.

*-n*, *--dry-run*
	Only list all that would change.

*-y*, *--yes*
	Do not ask. New files stay, unless *--remove* is given too.

*--remove*
	Also remove the files that the steps have made.

*--keep-newer*
	If files conflict, undo the rest, and put the old version of each beside it, as _NAME.before-STEP_.

*--force*
	Also change files that a program has open for writing.

## history [--since TIME] [--local] [--limit N] [--diff]

For the _PATH_ of a file or record in a mount, lists its versions, also after its deletion, and who has made those of the last day.
*--diff* shows what each has changed, with *diff*(1). For a directory, lists what was added (+), removed (-)
or modified (M) after each saved state. The newest comes first, and *--since* ends the list at _TIME_. All snapshots are searched, and for a file the journal too. The bucket is
searched for the newest _N_ versions (default 20), or with *--local* not at all. If it does not answer, the snapshots are listed, and the command fails.
A terminal gets local times, what differs between the versions, and a summary of many changes.

Otherwise, prints the times of the oldest and the newest state that *--at* can restore from a bucket or a backup. _WHERE_ stands for its bucket.
A mountpoint counts as a _PATH_ if it has no bucket, is written as *.*, or comes with one of these options. Takes the options of *THE BUCKET*.

## revert

Returns each _PATH_ in a mount, a file, record or directory, to an earlier state from the journal, a snapshot or the bucket. Prints the changes, and the time of the state.
By default, a file gets its previous version, and in a directory the last command that has destroyed something is undone. A repeated revert changes nothing.
With *--at* or *--snapshot*, or if the journal has no such command, a whole directory goes back, and loses the files that were added since.
An SQLite database returns with its log or journal. If anything is in the way, such as a file that is open for writing, nothing changes.

Without *--at*, *--snapshot*, *--missing* or *--to*, it asks before it deletes or changes anything in a directory. From a snapshot or the bucket, it also asks before it changes
a file's mode, owner or extended attributes, or a database that has a _-wal_. Without a terminal, it fails instead.

Before it replaces anything, it saves the present as the snapshot _before-revert-TIME_. With *undo=yes*, that snapshot expires and gives way like the other undo snapshots.
For a user who may not take one, the journal keeps each replaced file. If the state is not from the journal, the file is also kept with that suffix.

The mountpoint includes the records. The root stays as it is.

*--at* _TIME_
	Use the newest known state that is not after _TIME_.

*-s*, *--snapshot* _NAME_
	Use this snapshot.

*--earlier*
	After a revert, go one version further back.

*--missing*
	Only bring back what is gone.

*--exclude* _PATTERN_
	Leave the matching paths alone. _PATTERN_ is a *glob*(7) for a name, for a path below _PATH_, or for a path from the current directory.
	May be repeated.

*--to* _DEST_
	Write a copy, in any filesystem, to the new path or into the existing directory _DEST_. Several paths need a directory.
	A copy of the mountpoint has no records.

*-n*, *--dry-run*
	Only list the changes and the obstacles, such as a read-only mount.

*-y*, *--yes*
	Do not ask.

*--touch*
	Give all files that return the current time. By default, only contents that replace other contents get it.

*--force*
	Also replace files that are in use. Their programs keep the old files.

*--local*
	Ignore the bucket.

*--no-records*
	Leave the records as they are, if _PATH_ is the mountpoint.

*--discard*
	Take no snapshot of the present. With *undo=yes*, the journal still keeps the replaced files.

## probe

Tests what protofs assumes of the bucket at _URL_, and measures its latency and throughput. It ends with verdicts for a single owner,
*--claim*, eviction and *destroy*: *yes*, *no* or *unknown*. It writes under a prefix of its own below _URL_, and deletes its objects, also after
an interruption. The exit code is 1 if a verdict is *no*, if objects may remain, or if the probe cannot finish. Takes the options of *THE BUCKET*.
It also says whether the bucket's versions would survive a theft of these credentials, which does not change the exit code.

*--size* _SIZE_
	Upload and download at most this much to measure the throughput. The default is 75M, and the maximum 1G. 0 omits the measurement.

*-j*, *--json*
	Print JSON, without names or secrets.

## destroy

Deletes the filesystem at _URL_, with its snapshots and history. Foreign objects, filesystems below or beside it, and local stores stay.
It shows what it found, and asks first. The exit code is 0 also if nothing is there, and 4 if a machine holds the filesystem.
Repeat an interrupted command. Takes the options of *THE BUCKET*, and *--key-file* or *--ask-passphrase*.

*-y*, *--yes*
	Do not ask. Without a terminal, this is required.

*-n*, *--dry-run*
	Only show what would be deleted.

*--claim-from* _ID_
	Destroy it even if this claim holds it, but not if another has followed. The refusal prints the ID.

*--force*
	Destroy it even if its holder is unknown: the passphrase is lost, or the newest manifest is damaged, or none is left.

# CLUSTERS

The members of a cluster replicate one store, and *fsync* waits for a majority. All members read files and write atoms and roots;
only the leader changes files. Mounts survive a failover, but files that were open for writing must be reopened.
A follower has its leader run *config set*, *gc*, *prune* and *flush*, and returns the leader's result.

## cluster start --peers HOST:PORT,...|--etcd URLS --secret-file FILE

Runs a member in the foreground, with the options of *mount*. The command is the same on every member and at every start. If
_STORE_ is missing or empty, it joins the cluster of its peers as a learner, and replaces the member that had its address. A
cluster is founded only if all peers answer that they have no store, and the bucket, if any, holds none. Until then it waits and
logs why; SIGTERM ends the wait with exit code 0. _MNT_ is created, and must be empty. As root, it is first covered with a
read-only tmpfs, which stays until *umount*(8) removes it.

*--peers* _HOST:PORT_,...
	The advertised addresses of all members, in any order. The port defaults to 7420.

*--etcd* _URLS_, *--members* _N_
	Found the cluster with etcd as its coordinator, with the options of *create*. Without *--peers*, the members also find each
	other there, and _N_ (default 3) must have registered before a cluster is founded. None is founded while etcd knows one
	with the same secret.

*--recover* _ID_
	Replace the cluster _ID_, which has lost most of its stores; the log names it. All peers must answer, and only one may have a
	store. The new cluster begins with that store or, if the bucket has more, with the bucket; the store is then kept as
	_STORE_.replaced-_ID_. The option has no effect on another cluster, or if _ID_ is empty.

*--secret-file* _FILE_
	At least 32 random characters, the same on all members. The secret grants access to all data.

*-a*, *--address* _HOST:PORT_, *-l*, *--listen* _HOST:PORT_
	Which peer this is (default: the one with an address of this machine; without *--peers*, the host name), and where it
	listens if that differs. Like *--layout*, they apply only when the store is made.

## cluster create

Makes a new or unmounted store the first member. On a member, *--listen* changes its address, as *move* does.

*-l*, *--listen* _HOST:PORT_, *-a*, *--address* _HOST:PORT_
	The listening address; *\** means all, and the port defaults to 7420. Without this option: a free port on 127.0.0.1.
	*--address* is the advertised address, if it differs.

*--leave*
	Abandon a cluster whose other members are lost, and continue with this member's data.

*--etcd* _URLS_
	Let etcd decide the leader, the term and the membership. _URLS_ are its endpoints, separated by commas; one must take a write.
	Members that join inherit this. One of exactly two voters then goes on alone if the other fails.

*--etcd-cacert* _FILE_, *--etcd-cert* _FILE_, *--etcd-key* _FILE_
	The CA to trust in place of the system's, and a client certificate with its unencrypted key, in PEM. Each member reads
	its own files at these paths.

*--etcd-user* _NAME_, *--etcd-password-file* _FILE_
	Log in to etcd as _NAME_, which must be allowed to read and write below _/protofs/_. Each member reads the password from the one
	line of its own _FILE_, whenever it needs a new token.

## cluster invite [-f|--for TIME]

Prints a single-use join token, valid for _TIME_ (default 1h, at most 7d). With *-q*, prints only the token.

## cluster join [-m|--mount MNT]

Creates a member, with *--listen* and *--address* as for *create*. _TOKEN_ '-' is read from standard input. Once mounted, the
member is a learner until it has caught up, and then votes. *--mount* mounts it and waits for that. If the command is interrupted,
repeat it before _TOKEN_ expires.

## cluster wait [-t|--timeout TIME]

Waits until a mounted member has caught up and votes. If _WHERE_ is missing or empty, it first waits for a mount there, as from
*cluster start*; without *--timeout* for 30 seconds.

## cluster status

Shows the leader, each member's lag and version, and what to do about problems.
With *writers=any*, it also shows who holds which file lock, and who delays the others.

## cluster promote [--force]

Transfers leadership, including unsynced data, to _WHERE_ or member number _MEMBER_, which must be reachable and in sync. First stop the
programs that write on the old leader, unless *protofs run* has started them. If the leader is down and etcd takes no writes, _WHERE_ stands
for election without etcd.

*--force*
	_WHERE_ is one of two voters, and the other is permanently lost: remove that one, and lead alone. What it has committed
	alone and not uploaded is lost. Refused if the bucket is unreachable, or has data that _WHERE_ lacks.
	A leader logs its election, so any upload of a later leader counts, even if no file has changed.

## cluster coordinator

Shows the coordinator, and what prevents a failover. With an argument, switches the running cluster to the members' own election,
or to the etcd at _URLS_, with certificates and a user as for *create*. The first switch to etcd, or to a user, needs all
members. Any other needs a majority, and no answer from the previous etcd. With unchanged _URLS_, the user defaults to the saved one.

## cluster remove

Removes a member permanently. Its store can then be deleted. It refuses if the remaining members would have no working majority.

## cluster move

Gives an unmounted member the address of *--listen* and *--address*. Once mounted, it tells the others. List the new addresses of
members that have moved at the same time.

## cluster rotate

Replaces the CA and all keys of a running cluster, and revokes its join tokens. All members must be mounted. If it is interrupted,
repeat it.

*--ca-cert* _FILE_, *--ca-key* _FILE_
	Use your own CA, in PEM format. No member gets its key, so *join* and *renew* then need both options too.

*-g*, *--generate*
	Go back from your own CA to a generated one, whose key every member has.

## cluster renew [--new-authority]

Gives an unmounted member a new key, certified by the CA of the member that issued _TOKEN_. *--new-authority* creates a new CA
instead. Mount that member, and renew the others with its tokens, the leader second of three or third of five.

## run

Runs _COMMAND_ whenever the member at _MNT_ leads; a writable mount outside a cluster always does. Start it on every member, as
root or as the owner of the mount. It waits while _MNT_ is not mounted. _COMMAND_ must stay in the foreground.

_COMMAND_ is stopped before a leadership transfer, and before the daemon exits on a signal. It is killed, with all its descendants,
when the member is deposed or its disk is too full for a clean stop, or when the daemon or *protofs run* dies. Until they have all ended, the member accepts no change as a
leader again. If _COMMAND_ fails, it is restarted after 1 to 8 seconds. If the leader is cut off or its daemon freezes, _COMMAND_ is killed
before the next leader starts it.

If _COMMAND_ fails three times in a row, or only followers have a *protofs run* of its name, health is degraded. The leader then
hands over to a member whose *protofs run* waits, unless *run_handover* is no.

SIGTERM, SIGINT and SIGQUIT stop _COMMAND_ and end *protofs run*; SIGHUP, SIGUSR1 and SIGUSR2 are passed on. The exit status is 0
then, or if _COMMAND_ exits with 0 by itself. It is 1 if _COMMAND_ cannot be executed, or exits with 127.

*--stop-signal* _SIGNAL_, *--stop-timeout* _TIME_
	The name of the signal that stops _COMMAND_ (TERM), and the time until it is killed (10s, at most 30s).

*--user* _USER_
	Run _COMMAND_ as _USER_. It needs root, and a mount with *allow_other*.

*--name* _NAME_
	A mount runs one command of each name; another *protofs run* with that name waits.

*--kill-before-error*
	Kill the process group of _COMMAND_ before a call fails because the daemon has died or the member was deposed. From another
	network namespace, the directory above _MNT_ must be shared and writable.

## nfs

Serves _DIR_, a directory below the top of a mount, over NFS 4.1 and 4.2, and prints the clients' mount command. It runs
*ganesha.nfsd* from PATH as *run --kill-before-error --name nfs* would. Start it as root, on a single store or on every member.
The mount needs *allow_other* and *dirsync*, and must not have *fence_programs*. The recovery state is in _MNT/.nfs-state_.
Ganesha before version 6 ignores ACLs. With it, _DIR_ must contain none, and the filesystem refuses new ones.
A server that does not answer for 15 seconds, and does not wait for the filesystem, is killed and counts as failed.
The unit *protofs-nfs@*_NAME_ reads DIRECTORY and OPTIONS from _/etc/protofs/nfs/NAME.conf_.

*--clients* _NETWORKS_
	The IP addresses or networks that may mount, separated by commas; repeatable. They are trusted to name their users, and traffic
	is not encrypted. The default is loopback.

*--listen* _IP_[:_PORT_]
	The default is 127.0.0.1:2049, or with *--clients* all addresses (\*). Any address but loopback needs *--clients*.

*--squash* root|all|none
	Which users of the clients act as user 65534 (default root).

*--unprivileged-ports*
	Admit source ports from 1024 up, as behind NAT. Any user of a client can then act as any other.

*--lease* _TIME_
	How long a silent client keeps its locks (default 12s; 10s to 90s). The grace period lasts for at most three leases.

*--print-config*
	Print Ganesha's configuration, and exit.

# THE BUCKET

A store can upload to S3, Google Cloud Storage, Azure Blob Storage or a directory. These are options of *mount*, flags of *init* and *clone*, and lines
*name = value* of _cloud.conf_, where a *#* after a space starts a comment unless the value is in double quotes. *init* and
*mount* probe the bucket briefly, and warn if it is unusable or holds another store.

*cloud*=_URL_
	*s3://*_BUCKET_/_PREFIX_, *gs://*_BUCKET_/_PREFIX_, *az://*_ACCOUNT_/_CONTAINER_/_PREFIX_
	or *file:///*_DIR_; for a *mem:* store also *mem:*. A store that has uploaded refuses another URL.
	%20 is a space in _DIR_, but literal in _PREFIX_.

*durability*=local|quorum|cloud
	What *fsync* and root publication wait for. The default is *local*; in a cluster *quorum*, which *cloud* includes.

*upload_interval*=_TIME_
	How long data in an incomplete block may wait (default 5s). A shorter interval costs more requests.

*transfers*=_N_, *bandwidth*=_RATE_
	A fixed number of parallel transfers in each direction (at most 64), and the total rate of uploads (unlimited).
	By default, the number starts at about 8, and grows while that raises the throughput and memory is available.
	A number below 8 limits only uploads.

*upload*=yes|no
	With *no*, this machine writes nothing to the bucket, and keeps new data on its disk. Reads still download. *flush*, *release*,
	a claim and a take-over fail at once, and a stop keeps its claim. It excludes *durability=cloud* and clusters.

*download_bandwidth*=_RATE_
	The average rate at which data is fetched from the bucket (unlimited), also by *scrub*, *fsck* and *restore*.
	Reads go before prefetches and scrubs.

*bucket_keep*=_AGE_
	How long the bucket retains removed data, and so how long a clone stays complete (default 1d).

*disk_max*=_SIZE_|auto|off
	The store's local disk budget, cache included. Beyond it, the least recently used uploaded data is evicted and writes
	advance at the speed of the upload; while the bucket is unreachable they fail with ENOSPC. At least 320 MiB with the default block
	size, plus *cache_max* if set. A follower in a cluster may take twice as much while it cannot evict. Metadata is
	never evicted, and counts for at most half of the budget. Accepted writes may exceed it by 3 %, between 4 and 128 MiB.
	With *auto*, all data stays local until the disk runs short; *off* never evicts. The default is *auto* for a store
	that a mount by URL or *clone* without *--full* has created, unless its bucket is on the same disk, and otherwise *off*.

*cache_max*=_SIZE_
	A fixed amount of disk space for fetched blocks. By default the cache grows into the free part of *disk_max* or of the
	disk, and shrinks when writers or other programs need that space.

*free_min*=_SIZE_
	Disk space that a store with a bucket leaves free for other programs. It evicts data to keep that space. With
	*disk_max*=off, or while the bucket is unreachable, writes fail with ENOSPC instead.

*download*=yes|no
	After a claim or take-over, make the bucket's data local in the background, as far as the disk allows (yes). With
	*no*, on clones and replicas, and on members that have a *disk_max*, data is fetched only when it is read.

*endpoint*=_URL_, *region*=_NAME_, *virtual_host*
	The server as https://HOST[:PORT], the bucket's region, and virtual-host addressing. The defaults come from the
	environment and _~/.aws/config_. Azure and Google take only *endpoint*, which may have a path.

*sts_endpoint*=_URL_
	The Security Token Service at which roles are assumed, as https://HOST[:PORT][/PATH]. The default is
	*AWS_ENDPOINT_URL_STS*, *AWS_ENDPOINT_URL*, the profile's endpoint, or else AWS.

*proxy*=_URL_, *proxy_bypass*=_HOSTS_
	The proxy for requests to the bucket and its token service, and the hosts to reach without it, separated by commas or spaces.
	They override *https_proxy* and *no_proxy*, which the first mount of a URL saves here. The URL takes no password:
	put *proxy_login* = _NAME_:_PASSWORD_ into the credentials file or profile.

*profile*=_NAME_, *credentials*=_FILE_
	An AWS profile, or a file like _~/.aws/credentials_ with mode 0600 or 0440, or on a read-only mount,
	which is reloaded when its keys expire. A profile
	may name a role, a web identity or a *credential_process*. Temporary credentials are renewed before they expire.
	After *aws sso login*, a profile in _~/.aws/config_ gets them from the AWS CLI.
	For Azure and Google, _FILE_ has their variables as _NAME_=_VALUE_ lines, or is the JSON key of a service account.

*instance_role*
	Allow credentials from the metadata service of EC2, Azure or Google Cloud, which is otherwise never contacted.

*sse*=_KIND_, *sse_kms_key*=_KEY_
	Server-side encryption of new objects in S3: AES256, aws:kms or aws:kms:dsse. A key's id, ARN or alias implies aws:kms.

*storage_class*=_CLASS_
	The storage class of new full blocks, such as STANDARD_IA. GLACIER and DEEP_ARCHIVE are refused.

*ca_bundle*=_FILE_
	The CAs to trust instead of the system's.

*key_path*=_FILE_
	Where the store keeps the master key of an encrypted bucket (default _STORE/cloud.key_).

*server_id*=_ID_
	Names the cache directory _cloud_page_cache/server_ID_ (default: the node number).

# ENCRYPTION AND COMPRESSION

These are options of *init*, *clone*, *restore* and *cluster start*; *history* takes the two that name a secret. They apply to
the bucket, not to the local store or a backup, and cannot be changed later. Other commands use the key in the store.

*--encrypt*
	Encrypt the bucket, or require that it is encrypted. Without *--key-file*, the passphrase is asked for on the terminal.

*--key-file* _FILE_
	Read the passphrase, or the recovery key of an existing bucket, from _FILE_; *-* is standard input. A byte order mark
	and final line ends are ignored. Implies *--encrypt*.

*--ask-passphrase*
	Ask on the terminal, twice for a new passphrase. Implies *--encrypt*.
	At a terminal, an encrypted bucket asks without this option too, but then a bucket that is not encrypted is not refused.

*--compression* zstd|none
	Compress what is uploaded (default zstd). A clone inherits it.

*--no-encrypt*
	For *restore*: the new store uploads uncompressed plaintext, although the original encrypted its bucket.

*restore* gives an encrypting store a new key: export its recovery key. From an encrypted bucket, the store keeps the passphrase, or
has none if the recovery key was given. With *--encrypt*, the source may be a plain bucket.

## key status|passwd|export|import

*status* prints the key ID, and fails if the store lacks its key or the bucket's key object is
missing, damaged, forged or retired. *fsck --cloud* and *scrub --cloud* check that too.
*passwd* replaces the passphrase, and does not need the old one. *export* prints the recovery key. *import* restores a lost key
file from the passphrase or the recovery key. *passwd* and *import* take *--key-file* or *--ask-passphrase*.

# OTHER COMMANDS

## bench [-t|--time TIME]

Compares durable 4 KiB writes in _DIR_: the disk's limit, append and fdatasync, and
protofs commits (default 3s).

## version

Prints the versions of protofs, its libraries and the kernel.

# THE MOUNT

The top directory holds your files. The views below are always in _.protofs/_, and
with the standard layout also at the top. None is listed. Once the store has an atom, a root or a file in _space/_, the top lists _.protofs/data_ and the link _atoms_ instead, so
*cp -a* or *rsync -a* of the mount is a backup. *restore* accepts it, and it can be copied back into a new mount.

|[ _snap/_
:< snapshots of all files: *mkdir* takes one, *rmdir* deletes it
|  _kept/_
:  the files that the journal keeps, for *undo*; only in _.protofs/_, and it lists nothing
|  _space/_
:  ProtoBase's directory: client segments, _space_root_, its lock, auxiliary files
|  _wal/_
:  every segment and its _.sum_ file, as of the recovery point that a listing pins
|  _atoms/<uuid>/<offset>_
:  an atom; also with _.json_, _.frame_ or _.d_
|  _atoms/by-name/_
:  the named records as regular files, which any tool can read and replace, in directories; cached by the kernel outside clusters and replicas; not listed
|  _atoms/in/_
:  a file written here becomes an atom on close, and its name a link to it; remove that in _by-name/_
|  _roots/_
:  roots by number and _by-time/_; a rename over _current_ publishes one
|  _.ctl/_
:  _status_, _stats.json_, _metrics_, _counters_ (for *protofs stats*), _upload_, _roots_, _errors_ (why a request failed), _lost_ (all damaged files),
   _last-error_ (the errno and the cause of the reading thread's last failure; reading clears it),
   _run_
   and _supervisors_ (for *protofs run*)

These files in _.ctl/_ take commands:

|[ _sync_
:< "1" makes everything durable; "disk" does not wait for the bucket
|  _flush_
:  "1" waits for the upload; "last" first waits for due garbage collection; "checkpoint" only writes an unmount's checkpoint
|  _attach-bucket_
:  "1" confirms a new, empty bucket; refused if data was evicted
|  _config_
:  lines "_NAME_=_VALUE_", as *protofs config set*; reading gives each name, value and source
|  _seal_
:  "1" seals all open segments
|  _sweep_
:  "1" compacts the metadata and collects garbage
|  _gc_
:  "files [dry-run] [all]" or "atoms [dry-run] [force] [all] [compact]": as *protofs gc*; reading gives the progress or last result
|  _prune_
:  "keep _N_", or the oldest root to keep
|  _scrub_
:  "repair _UUID_ _FROM_ _TO_" repairs up to 1 MiB of a segment from a copy; "done _VERIFIED_ _REPAIRED_" records a scrub of that many bytes
|  _allow-data-loss_ (also _accept_)
:  reading lists pending decisions;  "space" discards unreadable changes to auxiliary files of
   the first format; "cloud" confirms that an empty bucket is the right one; "copy" completes a partly restored _.protofs/data_, whose missing atoms then
   read as EIO; "discard-copy" keeps only what is restored so far; "restore" accepts what *protofs restore* has lost, so that health is no longer degraded

The unlisted directories _<offset>.d_, _roots/<seq>.d_ and _roots/current.d_ show a JSON or MessagePack atom's values. Maps and
lists are directories, scalars are files (_value_ at the top), and a map of _transaction_id_ and _offset_ is a link to that atom.
Slash, percent, NUL and leading dots in keys are %-escaped; the empty key is _%_, and an overlong one ends in a hash.

Segments, atoms and roots have extended attributes, which are read-only unless the table says otherwise:

|[ _user.protofs.pointer_
:< _<uuid>/<offset>_, or a segment's UUID
|  _user.protofs.xxh3_
:  XXH3-128 of an atom's payload, a root's text, or a segment's checksums
|  _user.protofs.durable_
:  durable bytes as "local=_N_ quorum=_N_ cloud=_N_"; only the leader knows the quorum
|  _user.protofs.state_
:  volatile, open, sealed, damaged; of a root: published, dangling
|  _user.protofs.format_
:  raw, json, msgpack, small-file, unknown
|  _user.protofs.store_
:  on the top directory: the store's UUID
|  _user.protofs.root_
:  on _space/_, unlisted: the store's UUID and, if there is a root, its pointer and the number of the oldest root. In a cluster, it is never older than a root that any member has published
|  _user.protofs.swap_root_
:  on _space/space_root.lock_, write-only: the value "_NEW_ _OLD_" publishes the pointer _NEW_ if the root is _OLD_, and "_NEW_" does if there is no root. Otherwise it fails with ENOLCK
|  _user.protofs.version_
:  on every file and directory, unlisted: the daemon's version
|  _user.protofs.encrypted_
:  on the top directory, unlisted: 1 if the store encrypts its bucket, otherwise 0
|  _user.protofs.force_owner_
:  on the top directory, unlisted: 1 if the mount has that option, otherwise 0
|  _user.protofs.shared_locks_
:  on the top directory, unlisted: 1 if the mount began with *writers=any*, otherwise 0

In a clone or after a take-over, listing _atoms/<uuid>/_ downloads the atoms that the bucket's index lacks. Add *fuse.protofs* to PRUNEFS in
_/etc/updatedb.conf_. An export by the kernel's NFS server needs *allow_other* and its own *fsid=*.

# ENVIRONMENT

*AWS_ACCESS_KEY_ID*, *AWS_SECRET_ACCESS_KEY*, *AWS_SESSION_TOKEN*, *AWS_PROFILE*, *AWS_REGION*, *AWS_CA_BUNDLE*, *AWS_ENDPOINT_URL*,
*AWS_WEB_IDENTITY_TOKEN_FILE*, *AWS_ROLE_ARN*, *AWS_ROLE_SESSION_NAME*, *AWS_ENDPOINT_URL_STS*,
*AWS_CONTAINER_CREDENTIALS_RELATIVE_URI*, *AWS_CONTAINER_CREDENTIALS_FULL_URI*, *AWS_CONTAINER_AUTHORIZATION_TOKEN*,
*AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE*, *AWS_EC2_METADATA_SERVICE_ENDPOINT*, *AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE*,
*AWS_EC2_METADATA_DISABLED*, *AWS_CREDENTIAL_EXPIRATION*,
*AWS_ENDPOINT_URL_S3*, *AWS_IGNORE_CONFIGURED_ENDPOINT_URLS*, *AWS_USE_FIPS_ENDPOINT*, *AWS_USE_DUALSTACK_ENDPOINT*
	As for AWS's tools.

*AZURE_STORAGE_CONNECTION_STRING*, *AZURE_STORAGE_KEY*, *AZURE_STORAGE_ACCOUNT_KEY*, *AZURE_STORAGE_SAS_TOKEN*,
*AZURE_CLIENT_SECRET*, *AZURE_FEDERATED_TOKEN_FILE*
	The credentials for az://, in this order. The last two need *AZURE_TENANT_ID* and *AZURE_CLIENT_ID*. With a key or SAS,
	*AZURE_STORAGE_ACCOUNT* must be unset or agree with the URL. The last choice is the session of *az login*, in *AZURE_CONFIG_DIR* or
	_~/.azure_, unless *AZURE_CLIENT_CERTIFICATE_PATH* is set.

*AZURE_STORAGE_SERVICE_ENDPOINT* or *AZURE_STORAGE_ENDPOINT*, *AZURE_AUTHORITY_HOST*, *AZURE_POD_IDENTITY_AUTHORITY_HOST*
	Azure's storage, token and metadata services.

*GS_ACCESS_KEY_ID* with *GS_SECRET_ACCESS_KEY*, *GOOGLE_OAUTH_ACCESS_TOKEN*, *GOOGLE_APPLICATION_CREDENTIALS*
	The credentials for gs://, in this order. Then come gcloud's default credentials, in *CLOUDSDK_CONFIG* or _~/.config/gcloud_.
	The last choice is the session of *gcloud auth login*.

*STORAGE_EMULATOR_HOST*, *GCE_METADATA_HOST*
	Google's storage and metadata services.

*PROTOFS_CREDENTIALS_FILE*, *PROTOFS_MANAGED_IDENTITY*
	For az:// and gs://: the default of *credentials*, and 1 for *instance_role*. The store does not save them.

*PROTOFS_S3_ALLOW_HTTP*
	1 allows an unencrypted http:// endpoint beyond loopback.

*PROTOFS_STATE_DIR*
	An absolute path that replaces _~/.local/state/protofs_, unless the URL already has a store there or *XDG_STATE_HOME* is set.
	The container image sets it to its volume, _/var/lib/protofs_.

*PROTOFS_HOSTNAME*
	The name under which this machine appears as a bucket's owner: up to 64 bytes (default: the host name).

*PROTOFS_STOP_TIMEOUT*
	The default of the mount option *stop_timeout*.

*PROTOFS_EVENTS*
	If set, a repair before a mount or release also prints the line *EVENT=repaired* to standard error. The CSI driver sets it.

*PROTOFS_DISK_PATH*
	How commits reach the disk: *io_uring*, *threads*, *buffered* (without O_DIRECT), or *auto*.

*TMPDIR*
	Where blocks are cached for a store that is opened read-only (default _/tmp_). Those of an encrypted bucket stay in the
	store or in memory.

# EXIT STATUS

0 on success; 1 if the operation failed or found corruption; 2 for a usage error; 3 if *fsck* has repaired the store,
and data was lost; 4 if another store holds the bucket; 5 if *release --repair* or *mount -o repair* cannot repair the store without loss;
6 if a change feed cannot continue from a cursor; 7 if *umount*, a daemon, *restore* or *clone* has finished, but the bucket
lacks changes of a store on this machine, or was not released; 8 if the condition of *put --name* does not hold, or *undo* has met a conflict.

# EXAMPLES

Each command's *--help* ends with examples. Publish a root unless another client has done so meanwhile:

	$ seq=$(protofs root show mnt --json | jq .seq)++
$ protofs root set mnt "$pointer" --expect "$seq"

# SEE ALSO

*mount*(8), *fusermount3*(1), *protofs-engine*(3). The guides, semantics and limits are in _share/doc/protofs_, below _/usr_
or wherever protofs is installed.
