package feature

import (
	"errors"
	"strings"
)

// Confidential hides the part of a health check's error that may name an image or quote a secret, because anyone can read /healthz.
func Confidential(details error) error { return confidentialError{details} }

type confidentialError struct{ details error }

func (confidentialError) Error() string { return "tidepool status has the details" }

// Disclose returns the text of a health check's error with its confidential part, for the status.
func Disclose(err error) string {
	if hidden, ok := errors.AsType[confidentialError](err); ok {
		return strings.Replace(err.Error(), hidden.Error(), hidden.details.Error(), 1)
	}
	return err.Error()
}
