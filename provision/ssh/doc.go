// Package ssh provides one verified connection per host. It runs scripts, transfers files,
// tunnels TCP connections and holds a lock.
//
// The package guarantees:
//
//   - The key of every host and bastion is verified before anything is sent,
//     against known_hosts (including its CAs) or a pinned fingerprint. This can't
//     be disabled.
//   - The remote command line is constant. Scripts and their payload are sent on
//     standard input, so they never appear in a process list, an environment or
//     a log.
//   - A session that ends without an exit status is a *ConnError, never an exit
//     code or a success.
//   - Every blocking call takes a context. It returns soon after the context is
//     done, with an error that wraps the context's error.
//   - Errors start with the host's name. Hint returns advice for the user, and
//     ConnError.Temporary reports whether a retry can help.
//
// Callers must:
//
//   - Quote every value in a Script with shell.Quote, and pass secrets only in
//     Stdin.
//   - Check the size of standard input in a script that stores it (see Command),
//     because a lost connection looks like end of file.
//   - Close every Client and the Dialer.
package ssh
