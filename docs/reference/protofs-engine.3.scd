protofs-engine(3)

# NAME

protofs-engine - a log of immutable atoms with one root pointer, as a C library

# SYNOPSIS

*\#include <engine/engine.h>*

*cc* _program.c_ *$(pkg-config --cflags --libs protofs-engine)*

# DESCRIPTION

The library is what *protofs*(1) mounts, without the mount. A program appends _atoms_, which never change, and publishes a _root_, the
pointer to one of them. Publishing a root makes everything durable that was appended before it. After a crash the store is at the
last published root, whole.

A store is a directory. One process opens it at a time; *protofs* reads what a program wrote, and the other way round.

This program puts an atom into the store _store_, makes it the root, and prints the root's number:

```
#include <engine/disk.h>
#include <engine/engine.h>
#include <stdio.h>

int main(void)
{
	struct disk *disk;
	struct engine *engine;
	struct engine_root root;
	struct reterr err = {.text = "it cannot be written"};
	struct iovec text = {.iov_base = "hello", .iov_len = 5};

	if (disk_posix_open("store", DISK_PATH_AUTO, &err, &disk) < 0 ||
	    engine_open(disk, NULL, &err, &engine) < 0 ||
	    engine_append(engine, ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, &text, 1, &root.pointer) < 0 ||
	    engine_root_publish(engine, ENGINE_ROOT_EXPECT_ANY, &root.pointer, NULL, 0, &root, &err) < 0)
		return fprintf(stderr, "store: %s\n", err.text), 1;
	printf("root %llu\n", (unsigned long long)root.seq);
	return engine_close(engine, &err) < 0;
}
```

*protofs init store* makes the store, and *protofs root store log* shows the root. A server that goes on after *engine_close* also calls
*disk_free*.

Functions return 0 or a positive value, or a negative _errno_; _struct reterr_ then has the cause as a sentence. The headers describe each
function, its errors, and who owns what: _engine/engine.h_ the log, _engine/disk.h_ where it lies.

# FILES

_protofs-engine.pc_
	For *pkg-config*(1). If the library is installed where the system does not look for libraries, the linker option that it
	gives makes the program find it.

# SEE ALSO

*protofs*(1)
