package content

import (
	"cmp"
	"strings"
)

// CompareTags orders tags by age, as far as their names show it. Numbers are compared as numbers. A tag with an
// additional hyphen comes before the tag without it, as 1.5.0-rc.1 before 1.5.0. The lists of registries have no dates.
func CompareTags(a, b string) int {
	for a != "" && b != "" {
		x, y := leadingDigits(a), leadingDigits(b)
		if x > 0 && y > 0 {
			m, n := strings.TrimLeft(a[:x], "0"), strings.TrimLeft(b[:y], "0")
			if c := cmp.Or(cmp.Compare(len(m), len(n)), cmp.Compare(m, n)); c != 0 {
				return c
			}
			a, b = a[x:], b[y:]
			continue
		}
		if a[0] != b[0] {
			return cmp.Compare(byteOrder(a), byteOrder(b))
		}
		a, b = a[1:], b[1:]
	}
	return cmp.Compare(byteOrder(a), byteOrder(b))
}

// byteOrder returns the order of the next byte of a tag. The end of a tag comes after a hyphen and before anything else.
func byteOrder(s string) int {
	switch {
	case s == "":
		return 1
	case s[0] == '-':
		return 0
	}
	return 2 + int(s[0])
}

// leadingDigits returns the number of digits at the beginning of s.
func leadingDigits(s string) (n int) {
	for n < len(s) && s[n] >= '0' && s[n] <= '9' {
		n++
	}
	return n
}
