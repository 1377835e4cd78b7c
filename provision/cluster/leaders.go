package cluster

import (
	"context"
	"fmt"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// LeaderRenewal returns the time at which the controller manager or the scheduler last renewed its
// Lease.
func (c *Client) LeaderRenewal(ctx context.Context, component string) (time.Time, error) {
	_, renewed, err := c.leaseTimes(ctx, component)
	return renewed, err
}

func (c *Client) leaseTimes(ctx context.Context, component string) (acquired, renewed time.Time, err error) {
	lease, err := c.dynamic.Resource(leases).Namespace(metav1.NamespaceSystem).Get(ctx, component, metav1.GetOptions{})
	if err != nil {
		return acquired, renewed, err
	}
	read := func(field string) (time.Time, error) {
		text, _, _ := unstructured.NestedString(lease.Object, "spec", field)
		return time.Parse(time.RFC3339Nano, text)
	}
	acquired, _ = read("acquireTime") // optional
	renewed, err = read("renewTime")
	return acquired, renewed, err
}

// LeadersCheck returns a check to repeat. It passes when each component has renewed its Lease since
// the first attempt, and has led for the given time. It compares only times of the leader's own clock.
func LeadersCheck(components []string, tenure time.Duration) func(context.Context, *Client) error {
	first := map[string]time.Time{}
	return func(ctx context.Context, c *Client) (waiting error) {
		for _, name := range components {
			acquired, renewed, err := c.leaseTimes(ctx, name)
			if err != nil {
				return err
			}
			if _, known := first[name]; !known {
				first[name] = renewed
			}
			if renewed.Equal(first[name]) {
				waiting = fmt.Errorf("%s has not renewed its Lease", name)
			} else if left := tenure - renewed.Sub(acquired).Abs(); left > 0 {
				waiting = fmt.Errorf("%s has been leading for less than %s; %s left", name, tenure, left.Round(time.Second))
			}
		}
		return waiting
	}
}
