# Prints each unit whose health endpoint accepts a connection, but does not answer. The
# arguments are pairs of a unit and ADDRESS/PORT.
installed && has bash || exit
while [ $# -gt 0 ]; do
	{
		timeout "${health_timeout:-10}" bash -c 'exec 3<>"/dev/tcp/$0" && printf "GET /healthz HTTP/1.0\r\n\r\n" >&3 && read -r line <&3' "$2"
		if [ $? = 124 ]; then echo "$1"; fi
	} &
	shift 2
done
wait
