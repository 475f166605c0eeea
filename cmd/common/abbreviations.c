/* Expands the released abbreviations before argp sees them, and refuses all others. */
#include "cmd/common/flags.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/attr.h"

/* These lists are closed. A bar ends the shortest abbreviation, and the first match counts. */
static const char everywhere[] = "q|uiet v|erbose h|elp usa|ge";

static const struct {
	const char *command, *names;
} released[] = {
	{"init", "a|sk-passphrase ba|ndwidth bl|ock-size bu|cket-keep ca-|bundle cac|he-max cl|oud "
		 "co|mpression cr|edentials di|sk-max du|rability enc|rypt end|point h|elp "
		 "i|nstance-role key-f|ile key-p|ath l|ayout n|ode p|rofile r|egion se|rver-id "
		 "sse-|kms-key st|orage-class sts|-endpoint t|ransfers up|load-interval us|age "
		 "vi|rtual-host"},
	{"mount",
	 "al|low-other as|k-passphrase au|to-unmount ba|ndwidth bl|ob-max bu|cket-keep "
	 "ca-|bundle cache-m|ax cache-s|ize cl|oud co|mpression cr|edentials de|bug di|sk-max "
	 "du|rability el|ection-timeout enc|rypt end|point fence-p|rograms fence-r|oot "
	 "fl|ush-interval fol|low for|eground g|id gu|ard he|lp http-|public i|nstance-role "
	 "key-f|ile key-p|ath l|og m|ax-read no-|create n|oprotect pri|vate-views pro|file "
	 "quo|ta rea|d-ahead read-o|nly rec|eivers reg|ion res|tart ru|n-handover "
	 "sa|me-machine seg|ment-size ser|ver-id si|ze snapshot-i|nterval snapshot-k|eep sp|in"
	 " sse-|kms-key stop|-timeout stor|e st|orage-class str|ict-root sts|-endpoint take-b|ack "
	 "take-o|ver tr|ansfers ui|d up|load-interval us|age vi|rtual-host"},
	{"flush", "h|elp u|sage"},
	{"warm", "h|elp u|sage"},
	{"umount", "f|lush h|elp l|azy s|hared u|sage w|ait"},
	{"put", "f|ormat h|elp u|sage"},
	{"cat", "f|rame h|elp j|son u|sage"},
	{"ls", "h|elp j|son u|sage"},
	{"root", "c|ount e|xpect h|elp j|son u|sage"},
	{"status", "c|ount h|elp j|son u|sage w|atch"},
	{"stats", "c|ount h|elp i|nterval j|son u|sage"},
	{"fsck", "ac|cept al|low-data-loss c|loud d|eep f|rom g|ive-up h|elp j|son r|epair u|sage"},
	{"scrub", "c|loud h|elp j|son quic|k u|sage"},
	{"backup", "h|elp j|son u|sage veri|fy"},
	{"restore",
	 "ac|cept al|low-data-loss as|k-passphrase ba|ndwidth bu|cket-keep ca-|bundle "
	 "cac|he-max c|ompression cr|edentials di|sk-max du|rability e|ncrypt end|point h|elp "
	 "i|nstance-role j|son k|ey-file key-p|ath l|ayout n|o-encrypt p|rofile r|egion "
	 "se|rver-id sse-|kms-key st|orage-class sts|-endpoint t|ransfers up|load-interval "
	 "u|sage vi|rtual-host"},
	{"clone",
	 "ac|cept al|low-data-loss as|k-passphrase ba|ndwidth bu|cket-keep ca-|bundle "
	 "cac|he-max co|mpression cr|edentials di|sk-max du|rability enc|rypt end|point f|ull "
	 "h|elp i|nstance-role j|son key-f|ile key-p|ath n|ode p|rofile r|egion se|rver-id "
	 "sse-|kms-key st|orage-class sts|-endpoint ta|ke-over tr|ansfers up|load-interval "
	 "us|age vi|rtual-host"},
	{"history",
	 "a|sk-passphrase ba|ndwidth bu|cket-keep ca-|bundle cac|he-max cr|edentials di|sk-max"
	 " du|rability e|ndpoint h|elp i|nstance-role j|son key-f|ile key-p|ath p|rofile "
	 "r|egion se|rver-id sse-|kms-key st|orage-class sts|-endpoint t|ransfers "
	 "up|load-interval us|age vi|rtual-host"},
	{"run", "h|elp k|ill-before-error n|ame stop-s|ignal stop-t|imeout usa|ge use|r"},
	{"prune", "d|ry-run h|elp j|son k|eep-roots u|sage y|es"},
	{"gc", "a|toms d|ry-run f|orce h|elp j|son u|sage"},
	{"bench", "h|elp j|son t|ime u|sage"},
	{"version", "h|elp u|sage"},
	{"snapshot", "d|iscard h|elp j|son u|sage"},
	{"key", "a|sk-passphrase h|elp j|son k|ey-file u|sage"},
	{"cluster start",
	 "ad|dress al|low-other as|k-passphrase au|to-unmount ba|ndwidth bl|ob-max "
	 "bu|cket-keep ca-|bundle cache-m|ax cache-s|ize cl|oud co|mpression cr|edentials "
	 "de|bug di|sk-max du|rability el|ection-timeout enc|rypt end|point etcd-ca|cert "
	 "etcd-ce|rt etcd-k|ey etcd-p|assword-file etcd-u|ser fence-p|rograms fence-r|oot "
	 "fl|ush-interval fo|llow g|id gu|ard he|lp http-|public i|nstance-role key-f|ile "
	 "key-p|ath la|yout li|sten lo|g ma|x-read me|mbers no-|create n|oprotect pe|ers "
	 "pri|vate-views pro|file quo|ta rea|d-ahead read-o|nly rec|eivers reco|ver reg|ion "
	 "res|tart ru|n-handover sa|me-machine sec|ret-file seg|ment-size ser|ver-id si|ze "
	 "snapshot-i|nterval snapshot-k|eep sp|in sse-|kms-key stop|-timeout st|orage-class "
	 "str|ict-root sts|-endpoint take-b|ack take-o|ver tr|ansfers ui|d up|load-interval "
	 "us|age vi|rtual-host"},
	{"cluster create",
	 "a|ddress etcd-ca|cert etcd-ce|rt etcd-k|ey etcd-p|assword-file etcd-u|ser h|elp "
	 "la|yout le|ave li|sten u|sage"},
	{"cluster invite", "f|or h|elp u|sage"},
	{"cluster join", "a|ddress ca-c|ert ca-k|ey h|elp l|isten m|ount u|sage"},
	{"cluster status", "h|elp j|son u|sage"},
	{"cluster promote", "f|orce h|elp u|sage"},
	{"cluster remove", "h|elp u|sage"},
	{"cluster wait", "h|elp t|imeout u|sage"},
	{"cluster move", "a|ddress h|elp l|isten u|sage"},
	{"cluster rotate", "ca-c|ert ca-k|ey g|enerate h|elp u|sage"},
	{"cluster renew", "ca-c|ert ca-k|ey h|elp n|ew-authority u|sage"},
	{"cluster coordinator",
	 "etcd-ca|cert etcd-ce|rt etcd-k|ey etcd-p|assword-file etcd-u|ser h|elp u|sage"},
	{"config", "h|elp j|son u|sage w|ait"},
	{"branch", "h|elp j|son s|napshot u|sage"},
	{"cluster", "h|elp u|sage"},
	{"nfs", "c|lients h|elp le|ase li|sten p|rint-config s|quash un|privileged-ports us|age"},
};

static bool find_in(const char *names, const char *typed, char ret[static FLAG_NAME_SIZE])
{
	while (*names) {
		const int shortest = (int)strcspn(names, "|"), length = (int)strcspn(names, " ");

		(void)snprintf(ret, FLAG_NAME_SIZE, "%.*s%.*s", shortest, names,
			       length - shortest - 1, names + shortest + 1);
		if ((int)strcspn(typed, "=") >= shortest && flags_begins(ret, typed))
			return true;
		names += length + (names[length] == ' ');
	}
	return false;
}

static bool find_released(const char *program, const char *typed, char ret[static FLAG_NAME_SIZE])
{
	const char *space = strchr(program, ' ');

	for (size_t i = 0; space && i < ARRAY_SIZE(released); i++)
		if (strcmp(released[i].command, space + 1) == 0 &&
		    find_in(released[i].names, typed, ret))
			return true;
	return find_in(everywhere, typed, ret);
}

/* A word that begins no option is left for argp to report. */
static int refuse_prefix(const struct flags *flags, const char *typed, struct reterr *err)
{
	const int length = (int)strcspn(typed, "=");
	const char *first = nullptr;

	for (const struct argp_option *o = flags->options; o < flags->options + flags->count; o++) {
		if (!o->name || !flags_begins(o->name, typed))
			continue;
		if (first)
			return reterr_set(
				err, -EINVAL,
				"option '--%.*s' is ambiguous: write it in full, such as '--%s' or '--%s'",
				length, typed, first, o->name);
		first = o->name;
	}
	return first ? reterr_set(err, -EINVAL,
				  "unrecognized option '--%.*s'; did you mean '--%s'?", length,
				  typed, first)
		     : 0;
}

static bool needs_value(const struct argp_option *option)
{
	return option && option->arg && !(option->flags & OPTION_ARG_OPTIONAL);
}

/* Returns 1 if the next word is the option's value. */
static int expand(const struct flags *flags, const char *program, char **word, struct reterr *err)
{
	const char *typed = *word + 2, *value = typed + strcspn(typed, "=");
	const struct argp_option *option = flags_find(flags, typed);
	char found[FLAG_NAME_SIZE];

	if (!option && !find_released(program, typed, found))
		return refuse_prefix(flags, typed, err);
	const char *name = option ? option->name : found;
	if (strncmp(typed, name, strlen(name)) != 0 && asprintf(word, "--%s%s", name, value) < 0)
		return -ENOMEM;
	return !*value && needs_value(flags_find(flags, name));
}

/* Likewise for a group of short options. */
static int skip_letters(const struct flags *flags, const char *letters)
{
	for (; *letters; letters++) {
		const struct argp_option *option = flags_find_short(flags, *letters);
		if (option && option->arg)
			return !letters[1] && needs_value(option);
	}
	return 0;
}

int abbreviations_expand(const struct flags *flags, int argc, char **argv, struct reterr *err)
{
	for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
		int r = 0;

		if (argv[i][0] == '-')
			r = argv[i][1] == '-' ? expand(flags, argv[0], &argv[i], err)
					      : skip_letters(flags, argv[i] + 1);
		else if (getenv("POSIXLY_CORRECT")) /* the first argument ends the options */
			break;
		if (r < 0)
			return r;
		i += r;
	}
	return 0;
}
