/* Streaming parsers, on Expat, for S3 errors, listings, DeleteObjects replies and STS sessions. */
#include "cloud/s3/xml.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <expat.h>

#include "base/hex.h"
#include "base/invariant.h"
#include "base/text/decimal.h"
#include "cloud/s3/headers.h"

constexpr int DEPTH_MAX = 16;
constexpr int DEPTH_S3 = 3;    /* in S3's documents, elements further in are of no interest */
constexpr int DEPTH_NAMED = 6; /* the same in those of STS and Azure, and in lifecycle rules */
constexpr int NAME_SIZE = 40;
constexpr int KEY_SIZE = 3 * 1024 + 1; /* 1,024 bytes, each of them escaped, and a NUL */
constexpr int TEXT_SIZE = S3_SESSION_TOKEN_SIZE + 1; /* a truncated text is too long for any use */
constexpr int CHUNK_SIZE = 64 << 10;

/* Expat's allocations pass through our own calls, so that a test can make each of them fail. */
static void *xml_malloc(size_t size)
{
	return malloc(size);
}

static void *xml_realloc(void *data, size_t size)
{
	return realloc(data, size);
}

static void xml_free(void *data)
{
	free(data);
}

static const XML_Memory_Handling_Suite memory = {xml_malloc, xml_realloc, xml_free};

/* ---- Shared by all documents: the element stack and the current text ---- */

struct reader;
typedef int element_fn(struct reader *reader, const char *text);

struct reader {
	XML_Parser parser;
	/* Called with the text of each element at its end; 0 or -errno. */
	element_fn *element;
	int error;                          /* the first one; then nothing more is parsed */
	unsigned depth;                     /* open elements */
	unsigned depth_wanted;              /* ELEMENT is not called for deeper ones */
	char names[DEPTH_NAMED][NAME_SIZE]; /* of the outermost ones; "" one too long for us */
	size_t size, size_max;              /* of the document so far */
	size_t text_size;
	char text[TEXT_SIZE];
};

static void fail(struct reader *reader, int error)
{
	if (reader->error == 0)
		reader->error = error;
	(void)XML_StopParser(reader->parser, XML_FALSE);
}

static void on_start(void *arg, const XML_Char *name, const XML_Char **)
{
	struct reader *reader = arg;
	if (reader->depth >= DEPTH_MAX) {
		fail(reader, -EBADMSG);
		return;
	}
	if (reader->depth < DEPTH_NAMED) {
		size_t length = strlen(name);
		if (length >= NAME_SIZE)
			length = 0;
		memcpy(reader->names[reader->depth], name, length);
		reader->names[reader->depth][length] = '\0';
	}
	reader->depth++;
	reader->text_size = 0;
}

/* Overlong text is truncated. Callers that need all of it check the length. */
static void on_text(void *arg, const XML_Char *text, int length)
{
	struct reader *reader = arg;
	size_t room = sizeof(reader->text) - 1 - reader->text_size;
	size_t taken = (size_t)length < room ? (size_t)length : room;
	memcpy(reader->text + reader->text_size, text, taken);
	reader->text_size += taken;
}

static void on_end(void *arg, const XML_Char *)
{
	struct reader *reader = arg;
	invariant(reader->depth > 0);
	if (reader->error)
		return;
	reader->text[reader->text_size] = '\0';
	int r = reader->depth <= reader->depth_wanted ? reader->element(reader, reader->text) : 0;
	reader->depth--;
	reader->text_size = 0;
	if (r < 0)
		fail(reader, r);
}

static void on_doctype(void *arg, const XML_Char *, const XML_Char *, const XML_Char *, int)
{
	fail(arg, -EBADMSG);
}

static int reader_init(struct reader *reader, size_t size_max, element_fn *element)
{
	*reader =
		(struct reader){.size_max = size_max, .element = element, .depth_wanted = DEPTH_S3};
	reader->parser = XML_ParserCreate_MM(nullptr, &memory, nullptr);
	if (!reader->parser)
		return -ENOMEM;
	XML_SetUserData(reader->parser, reader);
	XML_SetElementHandler(reader->parser, on_start, on_end);
	XML_SetCharacterDataHandler(reader->parser, on_text);
	XML_SetStartDoctypeDeclHandler(reader->parser, on_doctype);
	return 0;
}

static void reader_done(struct reader *reader)
{
	if (reader->parser)
		XML_ParserFree(reader->parser);
}

static int parse_piece(struct reader *reader, const void *data, size_t size, bool last)
{
	if (reader->error)
		return reader->error;
	if (XML_Parse(reader->parser, data, (int)size, last) != XML_STATUS_OK && reader->error == 0)
		reader->error = XML_GetErrorCode(reader->parser) == XML_ERROR_NO_MEMORY ? -ENOMEM
											: -EBADMSG;
	return reader->error;
}

static int reader_feed(struct reader *reader, const void *data, size_t size)
{
	if (reader->error == 0 && size > reader->size_max - reader->size)
		reader->error = -EBADMSG;
	int r = reader->error;
	for (size_t done = 0; done < size && r == 0;) {
		size_t piece = size - done < CHUNK_SIZE ? size - done : CHUNK_SIZE;
		r = parse_piece(reader, (const char *)data + done, piece, false);
		done += piece;
	}
	if (r == 0)
		reader->size += size;
	return r;
}

/* Reads a whole document. */
static int read_all(struct reader *reader, size_t size_max, element_fn *element, const void *data,
		    size_t size)
{
	int r = reader_init(reader, size_max, element);
	if (r == 0)
		r = reader_feed(reader, data, size);
	if (r == 0)
		r = parse_piece(reader, nullptr, 0, true);
	reader_done(reader);
	return r;
}

static bool is_name(const struct reader *reader, unsigned depth, const char *name)
{
	return strcmp(reader->names[depth - 1], name) == 0;
}

/* ---- An error ---- */

struct error_reader {
	struct reader reader;
	struct s3_xml_error *ret;
};

static void copy_text(char *to, size_t size, const char *text)
{
	size_t length = strnlen(text, size - 1);
	memcpy(to, text, length);
	to[length] = '\0';
}

static int error_element(struct reader *reader, const char *text)
{
	struct s3_xml_error *ret = ((struct error_reader *)reader)->ret;
	if (!is_name(reader, 1, "Error"))
		return -EBADMSG;
	if (reader->depth != 2)
		return 0;
	if (is_name(reader, 2, "Code"))
		copy_text(ret->code, sizeof(ret->code), text);
	else if (is_name(reader, 2, "Message"))
		copy_text(ret->message, sizeof(ret->message), text);
	else if (is_name(reader, 2, "Details") || is_name(reader, 2, "AuthenticationErrorDetail"))
		copy_text(ret->details, sizeof(ret->details), text);
	else if (is_name(reader, 2, "RequestId"))
		copy_text(ret->request_id, sizeof(ret->request_id), text);
	else if (is_name(reader, 2, "Region") && s3_region_valid(text))
		copy_text(ret->region, sizeof(ret->region), text);
	else if (is_name(reader, 2, "Endpoint"))
		copy_text(ret->endpoint, sizeof(ret->endpoint), text);
	return 0;
}

int s3_xml_error_parse(const void *data, size_t size, struct s3_xml_error *ret)
{
	struct s3_xml_error error = {};
	struct error_reader reader = {.ret = &error};
	int r = read_all(&reader.reader, S3_ERROR_SIZE_MAX, error_element, data, size);
	if (r == 0 && error.code[0] == '\0')
		r = -EBADMSG;
	if (r == 0)
		*ret = error;
	return r;
}

/* ---- A session of STS ---- */

struct session_reader {
	struct reader reader;
	struct s3_xml_session *ret;
};

static int session_element(struct reader *reader, const char *text)
{
	struct s3_xml_session *ret = ((struct session_reader *)reader)->ret;
	struct s3_credentials *keys = ret->credentials;
	const struct {
		const char *parent, *name;
		char *to;
		size_t size;
		bool whole; /* must not be truncated */
	} values[] = {
		{"Credentials", "AccessKeyId", keys->key_id, sizeof(keys->key_id), true},
		{"Credentials", "SecretAccessKey", keys->secret, sizeof(keys->secret), true},
		{"Credentials", "SessionToken", keys->token, sizeof(keys->token), true},
		{"Credentials", "Expiration", ret->expiration, sizeof(ret->expiration), true},
		{"Error", "Code", ret->error.code, sizeof(ret->error.code), false},
		{"Error", "Message", ret->error.message, sizeof(ret->error.message), false},
	};
	for (size_t i = 0; i < ARRAY_SIZE(values) && reader->depth >= 2; i++) {
		if (!is_name(reader, reader->depth - 1, values[i].parent) ||
		    !is_name(reader, reader->depth, values[i].name))
			continue;
		if (values[i].whole && strlen(text) >= values[i].size)
			return -EBADMSG;
		copy_text(values[i].to, values[i].size, text);
	}
	return 0;
}

/* Parses a whole document. READER is initialized. */
static int parse_document(struct reader *reader, const void *data, size_t size)
{
	reader->depth_wanted = DEPTH_NAMED;
	const int r = reader_feed(reader, data, size);
	return r < 0 ? r : parse_piece(reader, nullptr, 0, true);
}

int s3_xml_session_parse(const void *data, size_t size, struct s3_xml_session *ret)
{
	struct session_reader session = {.ret = ret};
	struct reader *reader = &session.reader;
	int r = reader_init(reader, S3_ERROR_SIZE_MAX, session_element);
	if (r == 0)
		r = parse_document(reader, data, size);
	reader_done(reader);
	explicit_bzero(reader->text, sizeof(reader->text));
	return r;
}

/* ---- A bucket's configuration ---- */

struct config_reader {
	struct reader reader;
	const char *root;
	s3_xml_element_fn *fn;
	void *arg;
};

static int config_element(struct reader *reader, const char *text)
{
	const struct config_reader *config = (struct config_reader *)reader;
	if (!is_name(reader, 1, config->root))
		return -EBADMSG;
	if (reader->depth > 1)
		config->fn(config->arg, reader->names[reader->depth - 2],
			   reader->names[reader->depth - 1], text);
	return 0;
}

int s3_xml_config_parse(const void *data, size_t size, const char *root, s3_xml_element_fn *fn,
			void *arg)
{
	struct config_reader config = {.root = root, .fn = fn, .arg = arg};
	struct reader *reader = &config.reader;
	int r = reader_init(reader, S3_PAGE_SIZE_MAX, config_element);
	if (r == 0)
		r = parse_document(reader, data, size);
	reader_done(reader);
	return r;
}

/* ---- What was deleted ---- */

struct deleted_reader {
	struct reader reader;
	struct s3_xml_deleted *ret;
	struct s3_xml_error error; /* the one that is being read */
};

static void end_failure(struct deleted_reader *deleted)
{
	struct s3_xml_deleted *ret = deleted->ret;
	/* An object that did not exist counts as deleted. */
	if (strcmp(deleted->error.code, "NoSuchKey") != 0 && ret->failed++ == 0)
		ret->first = deleted->error;
	deleted->error = (struct s3_xml_error){.code = ""};
}

static int deleted_element(struct reader *reader, const char *text)
{
	struct deleted_reader *deleted = (struct deleted_reader *)reader;
	struct s3_xml_error *error = &deleted->error;
	if (!is_name(reader, 1, "DeleteResult"))
		return -EBADMSG;
	if (reader->depth == 1)
		return 0;
	if (reader->depth == 3 && is_name(reader, 3, "DeleteMarkerVersionId"))
		deleted->ret->versions |= s3_is_version(text);
	if (!is_name(reader, 2, "Error"))
		return 0;
	if (reader->depth == 2)
		end_failure(deleted);
	else if (is_name(reader, 3, "Code"))
		copy_text(error->code, sizeof(error->code), text);
	else if (is_name(reader, 3, "Message"))
		copy_text(error->message, sizeof(error->message), text);
	return 0;
}

int s3_xml_deleted_parse(const void *data, size_t size, struct s3_xml_deleted *ret)
{
	struct s3_xml_deleted deleted = {.failed = 0};
	struct deleted_reader reader = {.ret = &deleted};
	int r = read_all(&reader.reader, S3_PAGE_SIZE_MAX, deleted_element, data, size);
	if (r == 0)
		*ret = deleted;
	return r;
}

/* ---- A page of a listing ---- */

/* The names of a listing's elements. */
struct list_format {
	const char *root, *entry, *key;
	const char *details, *size, *storage_class; /* DETAILS is the parent of the other two */
	const char *token;
	const char *truncated; /* nullptr: a token says so */
	unsigned entry_depth;
	bool encoded; /* keys have percent escapes */
};

static const struct list_format list_formats[] = {
	{"ListBucketResult", "Contents", "Key", "Contents", "Size", "StorageClass",
	 "NextContinuationToken", "IsTruncated", 2, true},
	{"EnumerationResults", "Blob", "Name", "Properties", "Content-Length", "AccessTier",
	 "NextMarker", nullptr, 3, false}, /* Azure */
};

struct s3_xml_list {
	struct reader reader;
	const struct list_format *format;
	s3_xml_entry_fn *fn;
	void *arg;
	struct s3_xml_page page;
	unsigned entries;
	/* The entry that is being read */
	bool has_key, has_size;
	char key[KEY_SIZE];
	char storage_class[S3_CODE_SIZE];
	uint64_t size;
};

/* In place. False: a percent sign without its two digits, or an encoded NUL. */
static bool decode(char *text)
{
	char *to = text;
	while (*text) {
		if (*text != '%') {
			*to++ = *text++;
			continue;
		}
		int high = hex_digit_any(text[1]);
		int low = high < 0 ? -1 : hex_digit_any(text[2]);
		if (low < 0 || (high == 0 && low == 0))
			return false;
		*to++ = (char)(high * 16 + low);
		text += 3;
	}
	*to = '\0';
	return true;
}

/* The end of an entry. */
static int list_entry(struct s3_xml_list *list)
{
	bool whole = list->has_key && list->has_size;
	list->has_key = list->has_size = false;
	if (!whole || ++list->entries > S3_PAGE_MAX)
		return -EBADMSG;
	/* A foreign key from a server that does not encode. Our keys have no percent sign. */
	const int r = !list->format->encoded || decode(list->key)
			      ? list->fn(list->arg, list->key, list->size, list->storage_class)
			      : 0;
	list->storage_class[0] = '\0';
	return r;
}

static bool is_child(const struct reader *reader, const char *parent, const char *name)
{
	return is_name(reader, reader->depth, name) && is_name(reader, reader->depth - 1, parent);
}

static int entry_element(struct s3_xml_list *list, const char *text)
{
	const struct list_format *format = list->format;
	if (is_child(&list->reader, format->entry, format->key)) {
		/* A truncated key exceeds S3's own limit. */
		if (list->reader.text_size >= KEY_SIZE - 1)
			return -EBADMSG;
		copy_text(list->key, sizeof(list->key), text);
		list->has_key = true;
	} else if (is_child(&list->reader, format->details, format->size)) {
		list->has_size = decimal_parse_digits(text, &list->size) == 0;
	} else if (is_child(&list->reader, format->details, format->storage_class)) {
		copy_text(list->storage_class, sizeof(list->storage_class), text);
	}
	return 0;
}

static int page_element(struct s3_xml_list *list, const char *text)
{
	const struct list_format *format = list->format;
	if (format->truncated && is_name(&list->reader, 2, format->truncated)) {
		list->page.truncated = strcmp(text, "true") == 0;
	} else if (is_name(&list->reader, 2, format->token)) {
		if (list->reader.text_size >= S3_TOKEN_SIZE)
			return -EBADMSG;
		copy_text(list->page.token, sizeof(list->page.token), text);
		list->page.truncated |= !format->truncated && *text;
	}
	return 0;
}

static int list_element(struct reader *reader, const char *text)
{
	struct s3_xml_list *list = (struct s3_xml_list *)reader;
	for (size_t i = 0; !list->format && i < ARRAY_SIZE(list_formats); i++) {
		if (is_name(reader, 1, list_formats[i].root))
			list->format = &list_formats[i];
	}
	if (!list->format)
		return -EBADMSG;
	const unsigned depth = list->format->entry_depth;
	if (reader->depth >= depth && is_name(reader, depth, list->format->entry))
		return reader->depth == depth ? list_entry(list) : entry_element(list, text);
	return reader->depth == 2 ? page_element(list, text) : 0;
}

int s3_xml_list_new(s3_xml_entry_fn *fn, void *arg, struct s3_xml_list **ret)
{
	struct s3_xml_list *list = calloc(1, sizeof(*list));
	if (!list)
		return -ENOMEM;
	int r = reader_init(&list->reader, S3_PAGE_SIZE_MAX, list_element);
	if (r < 0) {
		free(list);
		return r;
	}
	list->reader.depth_wanted = DEPTH_NAMED;
	list->fn = fn;
	list->arg = arg;
	*ret = list;
	return 0;
}

void s3_xml_list_free(struct s3_xml_list *list)
{
	if (!list)
		return;
	reader_done(&list->reader);
	free(list);
}

int s3_xml_list_feed(struct s3_xml_list *list, const void *data, size_t size)
{
	return reader_feed(&list->reader, data, size);
}

int s3_xml_list_end(struct s3_xml_list *list, struct s3_xml_page *ret)
{
	int r = parse_piece(&list->reader, nullptr, 0, true);
	if (r == 0)
		*ret = list->page;
	return r;
}
