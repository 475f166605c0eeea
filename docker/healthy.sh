#!/bin/bash
# The health check of a member: prints the body of /healthz, and exits with 0 if the mount is usable.
# The image has no HTTP client, so this uses /dev/tcp.
set -euo pipefail

exec 3<>/dev/tcp/127.0.0.1/9100
printf 'GET /healthz HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n' >&3
read -r _ code _ <&3
sed '1,/^\r$/d' <&3
[[ $code == 200 ]]
