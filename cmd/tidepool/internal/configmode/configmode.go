// Package configmode lets tidepool's own commands tell package config how to load, without adding to its public API.
package configmode

// Client is a key of config.Inputs.Flags that no real flag has. It marks a command that runs no server, and so needs neither a data
// directory nor free ports.
const Client = "(client)"
