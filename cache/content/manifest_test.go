package content

import (
	"encoding/json"
	"strings"
	"testing"
)

// Registries take manifests with odd optional fields, so tidepool serves them. What a pull needs must be right.
func TestReadManifestRefusesOnlyWhatPullsNeed(t *testing.T) {
	d := Sum([]byte("layer"))
	for text, ok := range map[string]bool{
		`{"layers":[{LAYER}]}`:                                          true,
		`{"annotations":{"a":1},"layers":[{LAYER}]}`:                    true,
		`{"subject":"x","artifactType":3,"layers":[{LAYER}]}`:           true,
		`{"subject":{"size":"1"},"layers":[{LAYER}]}`:                   true,
		`{"layers":[{"urls":"x","platform":[],"annotations":1,LAYER}]}`: true,
		`{"annotations":1,"schemaVersion":"2","layers":[{LAYER}]}`:      false,
		`{"layers":[{"annotations":1,"mediaType":2,LAYER}]}`:            false,
		`{"layers":{LAYER}}`:                                            false,
		`{"layers":[{LAYER}]`:                                           false,
	} {
		m, err := ReadManifest([]byte(strings.Replace(text, "LAYER", `"digest":"`+d.String()+`","size":5`, 1)))
		if (err == nil) != ok || ok && (len(m.AllBlobs()) != 1 || m.Layers[0].Digest != d || m.Layers[0].Size != 5) {
			t.Errorf("%s: %+v, %v", text, m, err)
		}
	}
}

func TestUnsupportedDigestKeepsItsText(t *testing.T) {
	m, err := ReadManifest([]byte(`{"config":{"digest":"blake3:00"}}`))
	if err != nil || m.Config.IsZero() || !m.Config.Digest.IsZero() || m.Config.DigestText != "blake3:00" {
		t.Errorf("%+v, %v", m.Config, err)
	}
}

func TestMillionEmptyEntriesAreNotRead(t *testing.T) {
	if m, err := ReadManifest([]byte(`{"layers":[` + strings.Repeat("{},", 1<<20) + `{}]}`)); err == nil || m.Layers != nil {
		t.Errorf("%d layers, %v", len(m.Layers), err)
	}
}

func TestReferrerListKeepsEntriesAsTheyAre(t *testing.T) {
	a, b := Sum([]byte("a")), Sum([]byte("b"))
	entries := `{"digest":"` + a.String() + `","unknown":1},{"digest":"blake3:00"},{"digest":"blake3:01"}`
	l := NewReferrerList()
	for range 2 {
		if err := l.Join([]byte(`{"manifests":[` + entries + `]}`)); err != nil {
			t.Fatal(err)
		}
	}
	if l.Add(Descriptor{Digest: a}) || !l.Add(Manifest{Config: Descriptor{MediaType: "c"}}.AsReferrer(Desc{MediaType: "m", Digest: b, Size: 1})) {
		t.Error("Add does not say which entry is new")
	}
	got, err := json.Marshal(l)
	want := `{"schemaVersion":2,"mediaType":"` + TypeIndex + `","manifests":[` + entries +
		`,{"mediaType":"m","digest":"` + b.String() + `","size":1,"artifactType":"c"}]}`
	if err != nil || string(got) != want {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
}

// Guards against CVE-2024-29903.
func TestOnlyValuesCountForTheLimit(t *testing.T) {
	many := maxValues + 1
	for _, x := range []struct {
		what, text string
		refused    bool
	}{
		{"commas in an annotation", `{"annotations":{"a":"` + strings.Repeat("1,", many) + `"}}`, false},
		{"JSON in an annotation", `{"annotations":{"a":"` + strings.Repeat(`\"a\",`, many) + `"}}`, false},
		{"an index of 10,000 images", `{"manifests":[` + strings.Repeat(`{"size":1,"platform":{"os":"a","architecture":"b"}},`, 10_000) + `{}]}`, false},
		{"empty entries", `{"layers":[` + strings.Repeat("{},", many) + `{}]}`, true},
		{"entries after a backslash", `{"mediaType":"\\","layers":[` + strings.Repeat("null,", many) + `{}]}`, true},
	} {
		if _, err := ReadManifest([]byte(x.text)); (err != nil) != x.refused {
			t.Errorf("%s: %v", x.what, err)
		}
	}
}
