protofs-engine(3)

# NAME

protofs-engine - a log of immutable atoms with one root pointer, as a C library

# SYNOPSIS

*\#include <engine/engine.h>*

*cc* _program.c_ *$(pkg-config --cflags --libs protofs-engine)*

# DESCRIPTION

The library is the storage engine of *protofs*(1), without FUSE. A program appends immutable _atoms_ and publishes a
_root_, a pointer to one of them. Publishing makes all earlier appends durable, so a crash preserves the last published
root and its data.

A store is a directory with one writing process at a time. The library and *protofs* use the same format.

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
	    engine_open(disk, nullptr, &err, &engine) < 0 ||
	    engine_append(engine, ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, &text, 1, &root.pointer) < 0 ||
	    engine_root_publish(engine, ENGINE_ROOT_EXPECT_ANY, &root.pointer, nullptr, 0, &root, &err) < 0)
		return fprintf(stderr, "store: %s\n", err.text), 1;
	printf("root %llu\n", (unsigned long long)root.seq);
	return engine_close(engine, &err) < 0;
}
```

*protofs init store* creates the store, and *protofs root log store* shows the root. A long-running program also calls
*disk_free* after *engine_close*.

Functions return a non-negative value or a negative _errno_, with a message in _struct reterr_. _engine/engine.h_ and
_engine/disk.h_ document each function's errors and ownership rules.

# COMPATIBILITY

The SONAME is *libprotofs_engine.so.1*. Zero-initialize every struct that you pass in, for example with a designated
initializer: later versions add fields in the space named _reserved_, and take zero as the default.

The headers are C23, the default of GCC since version 15.

# FILES

_protofs-engine.pc_
	For *pkg-config*(1). Adds an rpath if the library is installed outside the system's search path.

# SEE ALSO

*protofs*(1)
