package fact

import "regexp"

// This pattern matches log lines below warning level, in the formats of klog (Kubernetes), zap
// (etcd), logrus (containerd, Docker), nginx and HAProxy. The pattern is anchored to the start of
// the line, because the text of an error message may also contain a word such as "info".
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
