/* Splits HOST, HOST:PORT, [HOST] and [HOST]:PORT. The caller judges the host. */
#ifndef PROTOFS_BASE_TEXT_HOST_PORT_H
#define PROTOFS_BASE_TEXT_HOST_PORT_H

#include <stddef.h>
#include <stdint.h>

struct host_port {
	const char *host; /* in the text, without brackets */
	size_t host_length;
	bool bracketed;
	const char *port_text; /* the end of the text, at most five digits; nullptr without a port */
	uint16_t port;
};

/* Several colons outside brackets belong to the host, as in an IPv6 address. -EINVAL a bad port. */
[[nodiscard]] int host_port_split(const char *text, struct host_port *ret);

#endif
