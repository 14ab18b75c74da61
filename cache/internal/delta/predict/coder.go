package predict

import (
	"encoding/binary"
	"math/bits"
)

// coder is a binary arithmetic coder with adaptive probabilities. The same calls encode and decode, so the model is written once: each
// takes the value to encode, which it ignores when decoding, and returns the value.
type coder struct {
	isDecoding bool
	low, high  uint32
	code       uint32 // when decoding
	data       []byte
}

// probability is that of a 1, in 65,536ths, less one half. So its zero value is ready to use.
type probability int16

func newEncoder(buffer []byte) coder { return coder{high: ^uint32(0), data: buffer[:0]} }

func newDecoder(data []byte) coder {
	c := coder{isDecoding: true, high: ^uint32(0), data: data}
	for range 4 {
		c.shiftIn()
	}
	return c
}

// shiftIn reads a byte. Past the end it reads zeros, which yields wrong values like any other damage.
func (c *coder) shiftIn() {
	c.code <<= 8
	if len(c.data) > 0 {
		c.code, c.data = c.code|uint32(c.data[0]), c.data[1:]
	}
}

func (c *coder) bit(p *probability, bit bool) bool {
	const adaptation = 6 // each bit moves the probability by a 64th of the remaining distance
	middle := c.low + uint32(uint64(c.high-c.low)*uint64(int32(*p)+32768)>>16)
	if c.isDecoding {
		bit = c.code <= middle
	}
	if bit {
		c.high, *p = middle, *p+probability((32767-int32(*p))>>adaptation)
	} else {
		c.low, *p = middle+1, *p-probability((32767+int32(*p))>>adaptation)
	}
	for (c.low^c.high)>>24 == 0 {
		if c.isDecoding {
			c.shiftIn()
		} else {
			c.data = append(c.data, byte(c.high>>24))
		}
		c.low, c.high = c.low<<8, c.high<<8|0xff
	}
	return bit
}

func (c *coder) finish() []byte { return binary.BigEndian.AppendUint32(c.data, c.low) }

// distribution models a number by its length in bits and its first four bits. The others are taken as random.
type distribution struct {
	length [32]probability
	top    [32][16]probability
}

func (c *coder) number(d *distribution, v uint32) uint32 {
	v++
	length, node := uint32(bits.Len32(v)-1), uint32(1)
	for i := 4; i >= 0; i-- {
		node = node<<1 | flag(c.bit(&d.length[node], length>>i&1 == 1))
	}
	length, node = node-32, 1
	for i := int(length) - 1; i >= 0; i-- {
		var even probability
		p := &even
		if node < 16 {
			p = &d.top[length][node]
		}
		node = node<<1 | flag(c.bit(p, v>>i&1 == 1))
	}
	return node - 1
}

func flag(b bool) uint32 {
	if b {
		return 1
	}
	return 0
}
