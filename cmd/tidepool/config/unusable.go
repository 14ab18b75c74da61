package config

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
)

// UnusableError means that something that the configuration names cannot be used, such as a file.
type UnusableError struct{ error }

func (e UnusableError) Unwrap() error { return e.error }

// Unusable returns err as an UnusableError.
func Unusable(err error) error { return UnusableError{err} }

// InUse returns in place of err that another program uses the address of flag, if that is the cause.
func InUse(flag, addr string, err error) error {
	if errors.Is(err, syscall.EADDRINUSE) || strings.Contains(err.Error(), syscall.EADDRINUSE.Error()) { // memberlist returns it only as text
		otherwise := ""
		if flag == "listen" { // the first listener, so a second tidepool with the same settings fails here
			otherwise = ", or stop that program, which may be another tidepool"
		}
		return fmt.Errorf("%s is in use by another program: choose another address with --%s%s", addr, flag, otherwise)
	}
	return err
}
