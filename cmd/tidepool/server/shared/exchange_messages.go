package shared

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
)

// Question is one request of an exchange.
type Question struct {
	Process string            `json:"process"` // of the last reply
	After   uint64            `json:"after"`   // the last change of that process that was received
	Sum     uint64            `json:"sum,omitempty,string"`
	Records []json.RawMessage `json:"records,omitempty"`
	Whole   bool              `json:"whole"` // tells it from an order to recall images, which has the same path

	Step     step      `json:"step,omitempty"`
	Slots    checksums `json:"slots,omitempty"`     // compare
	Agreed   agreed    `json:"agreed,omitzero"`     // offer: what the reply need not offer
	Offer    checksums `json:"offer,omitempty"`     // offer
	Want     checksums `json:"want,omitempty"`      // transfer
	EndsTurn bool      `json:"ends_turn,omitempty"` // transfer: Records completes a page of more than fewRecords
}

// Reply answers a Question.
type Reply struct {
	Process string            `json:"process"`
	Last    uint64            `json:"last"`
	Sum     uint64            `json:"sum,omitempty,string"`
	Records []json.RawMessage `json:"records"`
	Unsaved string            `json:"unsaved,omitempty"` // why the list is not on its disk

	Agreed  agreed    `json:"agreed,omitzero"`   // compare
	Offer   checksums `json:"offer,omitempty"`   // offer; for a transfer, the wanted records that did not fit
	Offered uint64    `json:"offered,omitempty"` // offer: the last change that it covers
	Want    checksums `json:"want,omitempty"`    // offer
}

type step string

const (
	stepMeet     step = "meet" // asks only for the process and its checksum
	stepCompare  step = "compare"
	stepOffer    step = "offer"
	stepTransfer step = "transfer"
)

// checksums are sent in base64, which takes half the space of JSON numbers.
type checksums []uint64

func (c checksums) MarshalText() ([]byte, error) {
	raw, err := binary.Append(nil, binary.BigEndian, []uint64(c))
	return base64.StdEncoding.AppendEncode(nil, raw), err
}

func (c *checksums) UnmarshalText(text []byte) error {
	raw, err := base64.StdEncoding.AppendDecode(nil, text)
	if err != nil {
		return err
	}
	*c = make(checksums, len(raw)/8)
	_, err = binary.Decode(raw, binary.BigEndian, []uint64(*c))
	return err
}

func (c checksums) set() map[uint64]bool {
	set := make(map[uint64]bool, len(c))
	for _, sum := range c {
		set[sum] = true
	}
	return set
}

// encodeUpTo encodes the first entries, until they reach a number of bytes.
func encodeUpTo[E any](limit int, entries []E) (records []json.RawMessage) {
	for _, e := range entries {
		text, _ := json.Marshal(e) // a list takes only what can be encoded
		records = append(records, text)
		if limit -= len(text); limit <= 0 {
			break
		}
	}
	return records
}
