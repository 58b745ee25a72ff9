package api

import (
	"encoding/json"
	"testing"
)

func TestTimeJSONRoundTrip(t *testing.T) {
	tests := []struct {
		in   string
		want string // empty if the input must be rejected
	}{
		{`null`, `null`},
		{`"2026-11-23T07:05:00Z"`, `"2026-11-23T07:05:00.000Z"`},
		{`"2026-11-23T09:05:00.1234+02:00"`, `"2026-11-23T07:05:00.123Z"`},
		{`"1969-12-31T23:59:59.999Z"`, `"1969-12-31T23:59:59.999Z"`},
		{`"noon"`, ``},
		{`5`, ``},
		{`"2026-11-23"`, ``},
	}
	for _, test := range tests {
		var got Time
		err := json.Unmarshal([]byte(test.in), &got)
		if (err != nil) != (test.want == "") {
			t.Errorf("%s: error = %v, want one only for invalid input", test.in, err)
			continue
		}
		if out, _ := json.Marshal(got); err == nil && string(out) != test.want {
			t.Errorf("%s became %s, want %s", test.in, out, test.want)
		}
	}
}
