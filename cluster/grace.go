package cluster

import "time"

// grace is the extra time that an owner gets for one request.
type grace struct {
	length  time.Duration
	overdue func() // is called in a goroutine of its own after the usual timeout
}
