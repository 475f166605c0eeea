protofs-csi(8)

# NAME

protofs-csi - provide protofs filesystems as Kubernetes volumes

# SYNOPSIS

```
protofs-csi controller --socket PATH --state-dir DIR
protofs-csi node --socket PATH --state-dir DIR --node NAME --run-dir DIR
protofs-csi controller --socket PATH --shared MNT
protofs-csi node --socket PATH --shared MNT --node NAME --run-dir DIR
protofs-csi volume --state-dir DIR --run-dir DIR --key KEY
protofs-csi check-unused NAMESPACE
```

# DESCRIPTION

*protofs-csi* is a driver for the Container Storage Interface, which the Helm chart starts. A volume is a filesystem in a
bucket, and its ID (_volumeHandle_) is its URL. It serves one pod with ReadWriteOncePod, and up to 128 pods of one node
with ReadWriteOnce. Its size is
its quota: at least 1 MiB, and it can grow while in use. Block volumes and VolumeSnapshots are not supported.
With *--shared*, the program is a second driver, for ReadWriteMany: see *SHARED VOLUMES*.

*controller*
	Creates, copies and deletes volumes for the sidecars csi-provisioner and csi-resizer. It needs no privileges. Run only one.

*node*
	Registers with the kubelet, and mounts volumes. It needs root and _/dev/fuse_.

*volume*
	The supervisor of one volume, which *node* starts. It runs the volume's daemon and its release, and exits only after
	that release. It outlives the driver, and the next driver adopts it. In a pod it ignores SIGTERM, so a drain waits for the upload.

*check-unused*
	Fails if a volume still has a pod in _NAMESPACE_, or a pod names a claim of shared.csi.protofs. The chart runs it before *helm uninstall*.

The services run the *protofs* in their own directory, or else the one in *PATH*. They log to standard error. SIGTERM and SIGINT stop the
controller and the node. The volumes stay mounted, unless their supervisors would end too: during the kubelet's graceful
shutdown, or as process 1 without *--volume-pod*, a node first unmounts and releases them.

# OPTIONS

Paths must be absolute.

*--socket* _PATH_
	The Unix socket to listen on, with mode 0600. A node's socket belongs in the kubelet's _plugins_registry_.

*--state-dir* _DIR_
	A node keeps its stores here, so it must be on a disk and outlive the pod. The controller keeps a Secret and
	a store here during each call, so it should be a tmpfs. A copy needs about 512 MiB of it.

*--shared* _MNT_
	Provide shared volumes, in the cluster whose member is mounted at _MNT_ on this node. Excludes *--state-dir*, *--file-root*,
	*--pod-identity* and *--volume-pod*.

*--name* _NAME_
	The driver's name. Default: csi.protofs, or shared.csi.protofs with *--shared*.

*--file-root* _DIR_
	Allow file:// volumes below _DIR_, which the controller and all nodes must share.

*--pod-identity*
	If a volume's Secret has no key for Azure or Google, an az:// or gs:// volume uses the workload or managed identity of
	this pod. *protofs* then gets Azure's variables, *GOOGLE_APPLICATION_CREDENTIALS*, *GCE_METADATA_HOST* and *STORAGE_EMULATOR_HOST*.
	If the Secret has neither *AWS_ACCESS_KEY_ID* nor *AWS_ENDPOINT_URL*, an s3:// volume uses the pod's web identity or container
	credentials, with the pod's endpoints and region. It never uses the instance role of the node.

*--service-account* _DIR_
	The _token_ and _ca.crt_ for the API server. Default: the pod's.

*-v*, *--verbose*
	Log each step.

*--help*, *--usage*, *--version*
	Print the options or the version.

## On a node

*--node* _NAME_
	The node's name in Kubernetes.

*--run-dir* _DIR_
	A directory on a tmpfs, for mountpoints and the supervisors' sockets. The volumes' pods must have it and *--state-dir* at the
	same paths, and mounts in it must propagate both ways.

*--volume-pod* _FILE_
	Run each supervisor in a pod on this node, instead of as a detached process. _FILE_ is a pod in JSON, and is read at the
	start. The driver uses its namespace, labels, annotations and _spec_. It adds the name, the node, the volume's service account,
	the PersistentVolume as the owner, annotations for the Cluster Autoscaler, and the labels _csi.protofs/pod_, _csi.protofs/claim_ and
	_csi.protofs/claim-namespace_. The annotation _csi.protofs/key_ has the value for *--key*. During the release, the pod has a
	PodDisruptionBudget.

*--metrics-port* _PORT_
	Each daemon serves _/metrics_ and _/healthz_ on this port of its pod, without a password. Requires *--volume-pod*.

*--check-interval* _SECONDS_
	How often to check each volume. Default: 5. A change of health becomes an event, at most at every sixth check.

*--hang-timeout* _SECONDS_
	Kill a daemon that does not answer for this long. Default: 120.

*--keep-released* _SECONDS_
	How long to keep the store of a released volume, in case its pod returns. Default: 86400. The store is deleted sooner
	if its PersistentVolume is gone, or if less than 22 % of the disk is free.

## For a volume

*--key* _KEY_
	The name of the volume's directories in *--state-dir* and *--run-dir*.

*--detach*
	Run in the background. SIGTERM then stops the daemon, which uploads and releases the volume.

# VOLUMES

An unknown parameter, attribute, key or mount option is an error. The controller also checks the options' values before it creates a volume.

## Parameters of a StorageClass

*url*
	Required: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://ACCOUNT/CONTAINER/PREFIX,
	without "%", ";", "?", "#" or a ".." component.
	A volume is created at URL/NAME. In NAME, each byte other than an ASCII letter, a digit
	or a dash becomes an underscore and two hex digits.

*durability*
	Required. With *local*, a dead node loses the writes that it has not uploaded. With *cloud*, fsync waits for the bucket.

*serviceAccount*
	The service account of the volumes' daemons, in the driver's namespace. They use its identity as with *--pod-identity*, so the class
	needs no keys. The controller uses the identity of its own pod, and needs that option.

## The dataSource of a claim

If it names another claim, the new volume is a full copy of what that one has uploaded. The source may be in use. The Secret of the new
claim's class must open both. csi-provisioner needs *--extra-create-metadata*. A static source may have blocks of up to 8M.

*csi.protofs/restore-at*
	An annotation of the new claim: copy the state at this time, written as for *protofs restore --at*. Without a zone, it is in UTC.

## Attributes of a static volume

*durability*
	Required, as above.

*serviceAccount*
	As above.

*subdir*
	The directory that the pod sees. It cannot be the top directory or a view. Default: data.

*create*
	If "true", the node creates the filesystem when the URL has none.

## Keys of the Secret

Values are UTF-8 text. A byte-order mark and final line ends are ignored.

*AWS_ACCESS_KEY_ID*, *AWS_SECRET_ACCESS_KEY*, *AWS_SESSION_TOKEN*
	The credentials for s3://.

*AWS_ENDPOINT_URL*, *AWS_REGION*
	The server and the bucket's region.

*AZURE_STORAGE_CONNECTION_STRING*, *AZURE_STORAGE_ACCOUNT*, *AZURE_STORAGE_KEY*, *AZURE_STORAGE_SAS_TOKEN*,
*AZURE_TENANT_ID*, *AZURE_CLIENT_ID*, *AZURE_CLIENT_SECRET*, *AZURE_STORAGE_SERVICE_ENDPOINT*, *AZURE_AUTHORITY_HOST*
	For az://, as in *protofs*(1).

*key.json*, *GS_ACCESS_KEY_ID*, *GS_SECRET_ACCESS_KEY*, *STORAGE_EMULATOR_HOST*
	For gs://: the key of a service account, or an HMAC key, and another server.

*ca.crt*
	The certificates to trust, instead of the system's.

*passphrase*
	At least 8 bytes. Encrypts new volumes, and opens encrypted ones. With it, an unencrypted volume is refused.

## Mount options

Each item of _mountOptions_ is one of these options of *protofs*(1):

```
ro rw noexec nosuid nodev sync dirsync idmap
noatime nodiratime relatime strictatime
bandwidth= bucket_keep= cache_max= cache_size= disk_max= download=
download_bandwidth=
flush_interval= free_min= max_read= read_ahead= receivers= scrub_bucket=
scrub_interval= snapshot_interval= snapshot_keep= spin= undo= undo_keep=
storage_class= transfers= upload_interval=
```

A pod with _hostUsers: false_ needs *idmap*.

*free_min* takes a size, such as 20G. It defaults to 16 % of the node's disk, because the kubelet evicts pods below 15 %. A changed or removed option takes effect once all
pods of the volume have ended. Only *storage_class* and a longer *bucket_keep*, *snapshot_keep* or *undo_keep* stay with the filesystem.

# SHARED VOLUMES

A shared volume is the directory _MNT/volumes/ID_ of a cluster with *writers*=any. The chart runs the members, on up to seven nodes.
The ID has lower-case letters, digits, dashes and dots. The volume serves any number of pods, with any access mode, on the nodes
that have the topology _NAME_/member=true. It has no quota, parameter or Secret, and no mount option but *ro*.

*controller* creates and deletes the directories, and needs root's access to files. *node* bind-mounts them, and notes each pod in
*--run-dir*. At each *--check-interval*, it deletes the pods whose mount has ended with the member.

*create*
	The only attribute of a static volume. If "true", the node creates a missing directory.

# ENVIRONMENT

*KUBERNETES_SERVICE_HOST*, *KUBERNETES_SERVICE_PORT*
	The API server. Without it, a node never takes a volume over or deletes a pod.

*PROTOFS_S3_ALLOW_HTTP*, *PROTOFS_DISK_PATH*, *PATH*, *TMPDIR*, *https_proxy*, *http_proxy*, *all_proxy*, *no_proxy*
	Passed on to *protofs*. The variables of AWS are passed on only with a pod's identity.

# EXIT STATUS

0 after a clean stop; 1 after a failure; 2 for a usage error.

# SEE ALSO

*protofs*(1), and _docs/guide/kubernetes.md_ in the manual.
