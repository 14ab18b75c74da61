// Every exported identifier of github.com/tidepool-oci/tidepool/proxy/access/accounts, used as another program may.
package compattest

import (
	accounts "github.com/tidepool-oci/tidepool/proxy/access/accounts"
	time "time"
)

var _ func(file []byte, t accounts.Token) (changed []byte, secret string, err error) = accounts.AddToken
var _ func(path string, change func(file []byte) ([]byte, error)) error = accounts.Change
var _ func(name string) error = accounts.CheckName
var _ accounts.Fault

func _(v int) int                       { return accounts.Fault{Line: v}.Line }
func _(v string) string                 { return accounts.Fault{Of: v}.Of }
func _(v error) error                   { return accounts.Fault{Err: v}.Err }
func _(v []string) []string             { return accounts.Fault{Groups: v}.Groups }
func _(v *accounts.Fault) func() string { return v.Error }
func _(v *accounts.Fault) func() error  { return v.Unwrap }

var _ accounts.Faults

func _(v *accounts.Faults) func() string { return v.Error }

var _ accounts.Groups
var _ func(password string) bool = accounts.IsSecret

const _ = accounts.MaxFile

var _ func(file []byte) (accounts.Groups, error) = accounts.ParseGroups
var _ func(file []byte) (accounts.Tokens, error) = accounts.ParseTokens
var _ func(file []byte) (accounts.Users, error) = accounts.ParseUsers
var _ func(file []byte, name string) (changed []byte, found bool, err error) = accounts.RemoveToken
var _ func(file []byte, name string) (changed []byte, found bool, err error) = accounts.RemoveUser
var _ func(file []byte, name string, password string) (changed []byte, err error) = accounts.SetUser
var _ func(err error) (lines accounts.Faults, other error) = accounts.Split
var _ accounts.Token

func _(v string) string                            { return accounts.Token{Name: v}.Name }
func _(v []string) []string                        { return accounts.Token{May: v}.May }
func _(v []string) []string                        { return accounts.Token{On: v}.On }
func _(v time.Time) time.Time                      { return accounts.Token{Created: v}.Created }
func _(v time.Time) time.Time                      { return accounts.Token{Expires: v}.Expires }
func _(v string) string                            { return accounts.Token{Sum: v}.Sum }
func _(v *accounts.Token) func(now time.Time) bool { return v.Expired }

var _ accounts.Tokens

func _(v *accounts.Tokens) func(secret string) (accounts.Token, bool) { return v.Find }
func _(v *accounts.Tokens) func(name string) (accounts.Token, bool)   { return v.Named }

var _ accounts.Users

func _(v *accounts.Users) func(name string, password string) bool { return v.Check }
func _(v *accounts.Users) func(name string) string                { return v.Version }
