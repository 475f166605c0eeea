/* A file, a pipe and the terminal give the same bytes for the same passphrase. */
#include "cmd/common/passphrase.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/os/core_dump.h"
#include "base/text/utf8.h"
#include "cloud/keys/key_object.h"
#include "cmd/common/args.h"

void passphrase_done(struct passphrase *passphrase)
{
	explicit_bzero(passphrase, sizeof(*passphrase));
}

/* Reads to the end of a file, or one line of a terminal. */
static int take(int fd, bool line, struct passphrase *ret)
{
	size_t size = 0;
	ssize_t n;

	core_dump_disable();
	do {
		n = read(fd, ret->bytes + size, sizeof(ret->bytes) - size);
		if (n < 0 && errno != EINTR)
			return -errno;
		size += n > 0 ? (size_t)n : 0;
		if (size == sizeof(ret->bytes))
			return -EFBIG;
	} while (n < 0 || (n > 0 && !line));
	ret->text = utf8_trim((struct slice){.data = ret->bytes, .size = size});
	return 0;
}

bool passphrase_can_ask(void)
{
	const pid_t foreground = tcgetpgrp(STDIN_FILENO);

	/* A prompt would stop a job in the background. */
	return isatty(STDIN_FILENO) && isatty(STDERR_FILENO) &&
	       (foreground < 0 || foreground == getpgrp());
}

/* ^C ends the line instead of the process, which would leave the terminal without echo. */
static int ask(const char *prompt, struct passphrase *ret, struct reterr *err)
{
	struct termios before;

	if (tcgetattr(STDIN_FILENO, &before) < 0)
		return reterr_set(err, -EINVAL,
				  "there is no terminal to ask for the passphrase: pass it with "
				  "--key-file FILE, or on standard input with --key-file -");
	struct termios quiet = before;
	quiet.c_lflag = (before.c_lflag | ICANON) & ~(tcflag_t)(ECHO | ISIG);
	quiet.c_cc[VEOL] = before.c_cc[VINTR];
	int r = tcsetattr(STDIN_FILENO, TCSAFLUSH, &quiet) < 0 ? -errno : 0;
	if (r == 0) {
		(void)fputs(prompt, stderr);
		r = take(STDIN_FILENO, true, ret);
		(void)tcsetattr(STDIN_FILENO, TCSANOW, &before);
		(void)fputc('\n', stderr);
	}
	if (r == 0 && ret->text.size && ret->text.data[ret->text.size - 1] == before.c_cc[VINTR])
		r = -ECANCELED;
	return r < 0 ? reterr_set(err, r, "cannot read the passphrase: %s", strerror(-r)) : 0;
}

static int read_file(const char *file, struct passphrase *ret, struct reterr *err)
{
	CLEANUP(fd_close)
	int fd = strcmp(file, "-") == 0 ? fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0)
					: open(file, O_RDONLY | O_CLOEXEC);

	int r = fd < 0 ? -errno : take(fd, false, ret);
	if (r < 0)
		return reterr_set(err, r, "cannot read the key file '%.300s': %s", file,
				  strerror(-r));
	if (strcmp(file, "-") != 0)
		secret_args_warn(file);
	/* A key may contain NULs, so only its byte-order mark shows UTF-16. */
	if (ret->text.size >= 2 && (memcmp(ret->text.data, "\xff\xfe", 2) == 0 ||
				    memcmp(ret->text.data, "\xfe\xff", 2) == 0))
		return reterr_set(err, -EINVAL, "the key file '%.300s' is UTF-16: save it as UTF-8",
				  file);
	return 0;
}

int passphrase_read(const char *file, struct passphrase *ret, struct reterr *err)
{
	int r = file ? read_file(file, ret, err) : ask("Passphrase or recovery key: ", ret, err);
	return r == 0 && ret->text.size == 0 ? reterr_set(err, -EINVAL, "the passphrase is empty")
					     : r;
}

bool passphrase_is_recovery_key(const struct passphrase *passphrase)
{
	struct master_key key;

	if (passphrase->text.size == 0)
		return false;
	const int r = recovery_key_parse(passphrase->text, &key);
	explicit_bzero(&key, sizeof(key));
	return r == 0 || recovery_key_has_prefix(passphrase->text);
}

int passphrase_read_new(const char *file, struct passphrase *ret, struct reterr *err)
{
	CLEANUP(passphrase_done) struct passphrase again = {};

	int r = file ? read_file(file, ret, err) : ask("New passphrase: ", ret, err);
	if (r < 0)
		return r;
	if (ret->text.size < PASSPHRASE_SIZE_MIN)
		return reterr_set(err, -EINVAL, "the passphrase must have at least %d characters",
				  PASSPHRASE_SIZE_MIN);
	if (passphrase_is_recovery_key(ret))
		return reterr_set(err, -EINVAL,
				  "expected a new passphrase, but this is a recovery key");
	if (file)
		return 0;
	r = ask("Repeat it: ", &again, err);
	if (r == 0 && (again.text.size != ret->text.size ||
		       memcmp(again.bytes, ret->bytes, again.text.size) != 0))
		return reterr_set(err, -EINVAL, "the two passphrases differ");
	return r;
}
