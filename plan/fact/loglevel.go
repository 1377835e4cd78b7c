package fact

import "regexp"

// informational matches log lines below warning level, in the formats of klog (Kubernetes), zap
// (etcd), logrus (containerd, Docker), nginx and HAProxy. It matches only at the level's position
// in the line, because error messages may quote a level.
var informational = regexp.MustCompile(`^(?:I\d{4} \d\d:\d\d:\d\d\.` +
	`|\{"level":"(?:debug|info)"` +
	`|time=\S+ level=(?:trace|debug|info)\s` +
	`|(?:nginx:|\d{4}/\d\d/\d\d \d\d:\d\d:\d\d) \[(?:debug|info|notice)\]` +
	`|\[NOTICE\])`)

// Complaints returns the log lines at warning level or above, and the lines without a level. If
// there are none, it returns the whole log.
func Complaints(log []string) []string {
	var complaints []string
	for _, line := range log {
		if !informational.MatchString(line) {
			complaints = append(complaints, line)
		}
	}
	if len(complaints) == 0 {
		return log
	}
	return complaints
}
