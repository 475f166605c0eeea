/* The syntax that the addresses of members, S3 endpoints and NFS servers share. */
#include "base/text/host_port.h"

#include <errno.h>
#include <string.h>

#include "base/text/decimal.h"

int host_port_split(const char *text, struct host_port *ret)
{
	const char *colon = strrchr(text, ':');
	const bool has_port = colon && (colon == strchr(text, ':') || colon[-1] == ']');
	const size_t length = has_port ? (size_t)(colon - text) : strlen(text);
	const bool bracketed = length >= 2 && text[0] == '[' && text[length - 1] == ']';
	uint64_t port = 0;

	if (has_port && (strlen(colon + 1) > 5 || decimal_parse_digits(colon + 1, &port) < 0 ||
			 port > UINT16_MAX))
		return -EINVAL;
	*ret = (struct host_port){.host = bracketed ? text + 1 : text,
				  .host_length = bracketed ? length - 2 : length,
				  .bracketed = bracketed,
				  .port_text = has_port ? colon + 1 : nullptr,
				  .port = (uint16_t)port};
	return 0;
}
