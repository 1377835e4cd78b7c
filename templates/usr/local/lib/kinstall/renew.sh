#!/bin/sh
# Written by kinstall. Renews the host's certificates. kinstall-renewal.timer runs it.
#
# A certificate keeps its key, so components reload it without a restart. A host that has
# the CA's key signs its own certificates. Other hosts send a CSR to the Kubernetes API.
# The signer takes only the public key from a CSR, and everything else from its table.
set -eu
umask 077
# The kubelet's API address, so that a rollback of that address includes this script.
server=$(sed -n 's|^ *server: "https://\(.*\)"$|\1|p' {{sh .Kubeconfig}} 2>/dev/null || true)
tables={{sh .Directory}} csrs=/apis/certificates.k8s.io/v1/certificatesigningrequests
work=$(mktemp -d)
trap 'rm -rf -- "$work"' EXIT
cd -- "$work"
{{template "lock-host"}}
{{template "certificate-date"}}

fail() {
	echo "$*" >&2
	exit 1
}

# quietly shows the output of a command only if it fails.
quietly() { "$@" >output 2>&1 || fail "$(cat output)"; }

same_key() { [ "$(openssl x509 -noout -pubkey -in "$1")" = "$(openssl x509 -noout -pubkey -in "$2")" ]; }

select_ca() {
	case $1 in
{{- range .CAs}}
	{{.Name}}) trusted={{sh .Trusted}} ca_certificate={{sh .Certificate}} ca_key={{sh .Key}} ;;
{{- end}}
	esac
}

# sign CA SUBJECT USAGES SANS SECONDS turns the file csr into the file signed.
sign() {
	select_ca "$1"
	key_usage=digitalSignature
	if openssl req -noout -text -in csr | grep -q 'Public Key Algorithm: rsaEncryption'; then key_usage=$key_usage,keyEncipherment; fi
	: >index
	cat >config <<-END
		[signer]
		database = index
		serial = serial
		new_certs_dir = .
		default_md = default
		policy = policy
		[policy]
		[leaf]
		basicConstraints = critical,CA:false
		keyUsage = critical,$key_usage
		extendedKeyUsage = $3
		authorityKeyIdentifier = keyid
	END
	if [ "$4" != - ]; then echo "subjectAltName = $4" >>config; fi
	now=$(date +%s)
	quietly openssl ca -batch -notext -rand_serial -preserveDN -config config -name signer -extensions leaf \
		-cert "$ca_certificate" -keyfile "$ca_key" -subj "$2" -in csr -out signed \
		-startdate "$(date -u -d "@$((now - 300))" +%Y%m%d%H%M%SZ)" -enddate "$(date -u -d "@$((now + $5))" +%Y%m%d%H%M%SZ)"
}

# api METHOD PATH [BODY] writes the response to the file response, and prints its status code.
api() {
	body=${3-} media=application/json
	if [ "$1" = PATCH ]; then media=application/merge-patch+json; fi
	address=${server%:*} address=${address#\[} address=${address%\]}
	case $address in *:*) match=-verify_ip ;; *[!0-9.]*) match=-verify_hostname ;; *) match=-verify_ip ;; esac
	printf '%s %s HTTP/1.0\r\nHost: %s\r\nUser-Agent: kinstall-renewal\r\nContent-Type: %s\r\nContent-Length: %s\r\n\r\n%s' "$1" "$2" "$server" "$media" "${#body}" "$body" |
		timeout 15 openssl s_client -quiet -verify_quiet -verify_return_error -partial_chain -CAfile {{sh .APICA}} "$match" "$address" \
			-cert "$client" -key "$client_key" -connect "$server" >response 2>errors || true
	sed -n '1s/^HTTP[^ ]* \([0-9]*\).*/\1/p' response
}

api_error() { fail "$1: the API at $server answered: $(sed -n '1p; /"message"/p' response | tr -d '\r')$(tail -n 5 errors)"; }

# request sends the file csr with the kubelet's credentials. It leaves the file signed
# if an earlier request has been answered. Other nodes can't guess the name of the CSR.
request() {
	client={{sh .Client}} client_key={{sh .ClientKey}}
	name=kinstall-${path##*/}-$(cat old "$key" | sha256sum | cut -c -16)
	case $(api GET "$csrs/$name?pretty=true") in
	200)
		sed -n 's/^    "certificate": "\(.*\)".*/\1/p' response | base64 -d >signed
		if [ ! -s signed ] && [ "$left" -lt {{.Overdue}} ]; then fail "$path: no control-plane node has signed the CSR $name"; fi
		;;
	404)
		spec='"signerName":"{{.Signer}}","usages":["digital signature"],"request":"'$(base64 -w 0 csr)'"'
		[ "$(api POST "$csrs" '{"metadata":{"name":"'"$name"'"},"spec":{'"$spec"'}}')" = 201 ] || api_error "$path"
		echo "requested $path with the CSR $name"
		;;
	*) api_error "$path" ;;
	esac
}

# replace FILE atomically gives a file the content of the file new.
replace() {
	target=$(readlink -f -- "$1")
	cp -a -- "$target" "$target.renewed"
	cat new >"$target.renewed"
	sync -d -- "$target.renewed"
	mv -fT -- "$target.renewed" "$target"
}

# renew renews the certificate of one row of the table, if it is due.
renew() {
	# Leave alone what kinstall has not installed, such as the certificates of kubeadm.
	grep -qs "cert:$path\": " {{sh .State}} || return 0
	end=$(certificate_date -enddate "$path") || fail "$path is not a certificate; kinstall apply replaces it"
	start=$(certificate_date -startdate "$path") now=$(date +%s)
	left=$((end - now)) due={{.Due}} key=${path%.crt}.key
	# A file that also holds its key is the kubelet's, which renews it before 90% of its lifetime.
	case $path in *.pem) due=$(((end - start) / 12)) key=$path ;; esac
	if [ "$left" -ge "$due" ] && [ "$start" -le "$now" ]; then return 0; fi

	cat -- "$path" >old
	: >signed
	quietly openssl req -new -config /dev/null -key "$key" -subj "$subject" -out csr
	select_ca "$ca"
	if [ -e "$ca_key" ]; then sign "$ca" "$subject" "$usages" "$sans" {{.Validity}}; else request; fi
	if [ ! -s signed ]; then return 0; fi

	if ! lock_host || [ "$(sha256sum <old)" != "$(sha256sum <"$path")" ]; then return 0; fi
	quietly openssl verify -partial_chain -trusted "$trusted" signed
	same_key old signed || fail "$path does not match its key; kinstall apply replaces both"
	# Keep the rest of the file: intermediate CAs, or the key.
	awk '!done && /BEGIN CERTIFICATE/ { skip = 1; while ((getline line <"signed") > 0) print line }
		!skip { print } skip && /END CERTIFICATE/ { skip = 0; done = 1 }' old >new
	case $reader in
	mounted) # a pod that mounts a single file never sees a replacement
		dd if=new of="$path" bs=1M conv=notrunc,fsync status=none
		truncate -r new -- "$path"
		;;
	copied) # an interrupted apply may have left etcd running with another key
		copy={{sh .EtcdCopies}}/${path##*/}
		if [ -e "$copy" ]; then
			same_key "$copy" new || fail "etcd runs with an earlier key than $path; kinstall apply restarts it"
			replace "$copy"
		elif systemctl is-active --quiet etcd.service; then
			fail "etcd can't reload $path until kinstall apply has restarted it"
		fi
		replace "$path"
		;;
	proxy) # after a reload, HAProxy would no longer check the members of open connections
		if [ -S {{sh .ProxySocket}} ]; then
			{ echo "set ssl cert ${path%.crt}.pem <<" && grep -h . new "$key" && echo; } | socat -t 10 - {{sh .ProxySocket}} >output
			echo "commit ssl cert ${path%.crt}.pem" | socat -t 10 - {{sh .ProxySocket}} >>output
			grep -q Success output || fail "the etcd proxy did not accept $path: $(cat output)"
		fi
		replace "$path"
		;;
	*) replace "$path" ;;
	esac
	case $reader in *.service) systemctl try-restart --no-block -- "$reader" ;; esac
	echo "renewed $path"
}

# answer signs the pending CSRs of the nodes in the table. The API server has
# authenticated the user name of each CSR.
answer() {
	client=$work/client.crt client_key=$work/client.key
	quietly openssl req -new -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout "$client_key" -subj /CN=- -out csr
	sign kubernetes /O=system:masters/CN=kinstall:renewal clientAuth - 900
	mv signed "$client"
	case $(api GET "$csrs?pretty=true&fieldSelector=spec.signerName%3D{{.Signer}}") in
	200) ;;
	40?) api_error "listing CSRs" ;;
	*) return 0 ;; # the API server is down or busy; a node that waits in vain reports it
	esac
	awk -F '"' '/^    [{]/ { name = user = request = done = "" }
		/^        "name": "kinstall-[a-z0-9.-]*",?$/ { name = $4 }
		/^        "username": "system:node:[a-z0-9.-]*",?$/ { user = substr($4, 13) }
		/^        "request": "/ { request = $4 }
		/^        "certificate": "|^            "type": "Denied"/ { done = 1 }
		/^    [}]/ && name != "" && user != "" && !done { print name, user, request }' response |
		shuf -n 200 >pending # in random order, so that the control-plane nodes share the work
	while read -r name node csr; do
		awk -v node="$node" -v file="${name%-*}" '$1 == node && "kinstall-" $2 == file { print; exit }' "$tables/nodes" >row
		read -r _ file ca subject usages sans <row || continue
		echo "$csr" | base64 -d >csr
		sign "$ca" "$subject" "$usages" "$sans" {{.Validity}}
		approval='{"status":{"conditions":[{"type":"Approved","status":"True","reason":"KinstallRenewal"}]}}'
		# These requests may fail if another control-plane node was faster.
		if [ "$(api PATCH "$csrs/$name/approval" "$approval")" = 200 ] &&
			[ "$(api PATCH "$csrs/$name/status" '{"status":{"certificate":"'"$(base64 -w 0 signed)"'"}}')" = 200 ]; then
			echo "signed $file of $node"
		fi
	done <pending
}

# attempt runs a function, and continues if it fails. In a condition, set -e has no effect.
attempt() {
	set +e
	(
		set -e
		"$1"
	) </dev/null
	# shellcheck disable=SC2181
	if [ $? != 0 ]; then failed=1; fi
	set -e
}

(lock_host) || exit 0
failed=0
while read -r path reader ca subject usages sans; do attempt renew; done <"$tables/certificates"
if [ -s "$tables/nodes" ]; then attempt answer; fi
exit $failed
