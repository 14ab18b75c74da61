package upstream

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/breaker"
)

// credentialFailures remembers why a password file, a credential helper or a cloud's API could not supply credentials. No request
// reaches the registry in that case, so nothing else would show it.
type credentialFailures struct {
	mu         sync.Mutex
	byEndpoint map[*endpoint]credentialFailure
}

type credentialFailure struct {
	cause string
	at    time.Time
}

// record notes why an endpoint was left without credentials, or with nil that it was not.
func (f *credentialFailures) record(ctx context.Context, e *endpoint, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case err == nil, errors.Is(err, errMadeRefused): // a rejection is reported as such
		delete(f.byEndpoint, e)
	case ctx.Err() == nil:
		if f.byEndpoint == nil {
			f.byEndpoint = map[*endpoint]credentialFailure{}
		}
		f.byEndpoint[e] = credentialFailure{err.Error(), time.Now()}
	}
}

// String returns the recent causes, or an empty string.
func (f *credentialFailures) String() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.byEndpoint, func(_ *endpoint, x credentialFailure) bool { return time.Since(x.at) > breaker.ReportedFor })
	var causes []string
	for _, x := range f.byEndpoint {
		causes = append(causes, x.cause)
	}
	slices.Sort(causes)
	return strings.Join(slices.Compact(causes), "; ")
}
