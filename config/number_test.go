package config

import "testing"

func TestAsIntAcceptsQuotedIntegers(t *testing.T) {
	for text, want := range map[string]int64{"0": 0, "12": 12, "-5": -5, "007": 7} {
		v := yamlValue{kind: kindString, text: text}
		if n, ok := v.asInt(); !ok || n != want {
			t.Errorf("asInt(%q) = %d, %v; want the quoted integer", text, n, ok)
		}
	}
	for _, text := range []string{"", "-", "--5", "5-", "+5", "1.5", "5 ", "a"} {
		v := yamlValue{kind: kindString, text: text}
		if n, ok := v.asInt(); ok {
			t.Errorf("asInt(%q) = %d, want it rejected", text, n)
		}
	}
}
