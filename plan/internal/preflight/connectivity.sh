has bash && has timeout || exit
echo tried
try() { # SECONDS ADDRESS,PORT...: prints those that answer
	timeout "$1" bash -c 'shift
	for at; do
		(
			said=$({ : <>"/dev/tcp/${at%,*}/${at#*,}"; } 2>&1) || [[ $said == *refused* ]] && echo "$at"
		) &
	done
	wait' - "$@"
}
answered=" $(try 3 "$@" | tr '\n' ' ')"
for at; do
	shift
	case $answered in
	*" $at "*) echo "$at" ;;
	*) set -- "$@" "$at" ;;
	esac
done
if [ "$#" -gt 0 ]; then try 5 "$@"; fi # a busy host takes its time
