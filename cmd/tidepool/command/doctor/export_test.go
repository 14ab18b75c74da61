package doctor

import "time"

// GiveUpOnEndpoints shortens the wait for an upstream's first response, for tests in which it never comes.
func GiveUpOnEndpoints(e *Examination) { e.endpointTimeout = 200 * time.Millisecond }
