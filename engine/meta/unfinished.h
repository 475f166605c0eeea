/* The file that a store's directory has while the program creates it. engine_format() ignores it. */
#ifndef PROTOFS_ENGINE_META_UNFINISHED_H
#define PROTOFS_ENGINE_META_UNFINISHED_H

constexpr char STORE_UNFINISHED_PATH[] = ".protofs-unfinished";

#endif
