// Package compattest is empty. It remains because programs may import it.
//
// Deprecated: the CI step api checks that programs written against a release keep compiling.
package compattest
