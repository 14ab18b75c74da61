package delta

import "math/bits"

// token is a literal byte or a match, in the form that is fastest to decode and to encode:
//
//	bits  0 to  8: the shape: a literal byte, or 256 + the length - 3
//	bits  9 to 13: the symbol of the distance + 1; 0 for a literal
//	bits 14 to 26: the extra bits of the distance
type token uint32

const (
	shapes        = 512
	firstMatch    = 256 // the shape of the shortest match
	symbolShift   = 9
	extraShift    = 14
	distanceLimit = 1 << 15
)

func (t token) shape() token  { return t % shapes }
func (t token) isMatch() bool { return t.shape() >= firstMatch }

// distance returns the distance of a match, less one.
func (t token) distance() uint32 {
	symbol := uint32(t>>symbolShift)%32 - 1
	if symbol < 4 {
		return symbol
	}
	return (2+symbol&1)<<distanceExtra(symbol) + uint32(t>>extraShift)
}

// withDistance returns a match of the same length. d is the distance less one.
func (t token) withDistance(d uint32) token {
	d %= distanceLimit
	if d < 4 {
		return t.shape() | token(d+1)<<symbolShift
	}
	extra := uint32(bits.Len32(d)) - 2
	symbol := 2*extra + d>>extra
	return t.shape() | token(symbol+1)<<symbolShift | token(d&(1<<extra-1))<<extraShift
}

// The alphabets of RFC 1951, section 3.2.5.
const (
	endOfBlock      = 256
	lengthSymbols   = 286 // with the literals and the end of a block
	distanceSymbols = 30
)

func distanceExtra(symbol uint32) uint32 { return max(symbol/2, 1) - 1 }

// lengthOf returns the first shape of a length symbol, and the number of its extra bits.
func lengthOf(symbol uint32) (shape, extra uint32) {
	switch s := symbol - (endOfBlock + 1); {
	case s < 8:
		return firstMatch + s, 0
	case symbol == lengthSymbols-1:
		return shapes - 1, 0
	default:
		extra = s/4 - 1
		return firstMatch + (4+s%4)<<extra, extra
	}
}
