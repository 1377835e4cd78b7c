package fleet

import "os"

// User returns the user who runs kinstall, as USER@MACHINE. In a CI job, it adds the user who
// started the job, because all jobs run under the same account.
func User() string {
	user := currentUser()
	if machine, err := os.Hostname(); err == nil {
		user += "@" + machine
	}
	for _, variable := range []string{"GITHUB_ACTOR", "GITLAB_USER_LOGIN"} {
		if actor := os.Getenv(variable); actor != "" {
			return user + " (CI job of " + actor + ")"
		}
	}
	return user
}
