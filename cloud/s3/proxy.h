/*
 * Chooses the proxy for S3 or STS. libcurl could read the environment by itself, but it quotes a
 * malformed URL in its errors, password included.
 */
#ifndef PROTOFS_CLOUD_S3_PROXY_H
#define PROTOFS_CLOUD_S3_PROXY_H

#include "cloud/s3/endpoint.h"
#include "net/http_transport.h"

/*
 * The proxy for SERVER is that of OPTIONS, or else the environment's; loopback has none. LOGIN is
 * the profile's, and applies unless the environment has one for the same proxy. -EINVAL.
 */
[[nodiscard]] int s3_proxy_choose(const struct s3_options *options,
				  const struct s3_endpoint *server, const char *login,
				  struct reterr *err, struct http_proxy *ret);

#endif
