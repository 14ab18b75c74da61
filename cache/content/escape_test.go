package content

import (
	"encoding/json"
	"testing"
)

func TestEscapeShowsWhatATerminalWouldObey(t *testing.T) {
	for text, want := range map[string]string{
		"café 日本\t…\n":          "café 日本\t…\n",
		"\x1b[2J\r\x7f":         `\u001b[2J\u000d\u007f`,
		"a\u009b31m\u202eb\x9b": `a\u009b31m\u202eb\ufffd`,
		"\U000e0001":            `\udb40\udc01`,
	} {
		if got := string(Escape([]byte(text))); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
	const value = "\\\u009b\u202e\U000e0001é"
	var decoded string
	if text, _ := json.Marshal(value); json.Unmarshal(Escape(text), &decoded) != nil || decoded != value {
		t.Errorf("JSON has become %q", decoded)
	}
}
