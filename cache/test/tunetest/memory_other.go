//go:build !linux

package tunetest

func memoryDir() string { return "" }
