package since

import "testing"

type inner struct {
	Old string
	New []string `since:"31,groups"`
}

type outer struct {
	Plain int
	Share string `since:"29,unreachable"`
	In    inner
	List  []inner
	Ptr   *inner
}

func TestNewest(t *testing.T) {
	set := inner{Old: "x", New: []string{"db"}}
	for _, test := range []struct {
		v    any
		code int
		name string
	}{
		{nil, 0, ""},
		{outer{Plain: 1, In: inner{Old: "x"}, List: []inner{{}}, Ptr: &inner{}}, 0, ""},
		{&outer{Share: "2%"}, 29, "unreachable"},
		{&outer{Share: "2%", In: set}, 31, "groups"},
		{outer{List: []inner{{}, set}}, 31, "groups"},
		{outer{Ptr: &set}, 31, "groups"},
		{(*outer)(nil), 0, ""},
		{[]byte("text"), 0, ""},
	} {
		if code, name := NewestFieldInUse(test.v); code != test.code || name != test.name {
			t.Errorf("%+v: %d %q, want %d %q", test.v, code, name, test.code, test.name)
		}
	}
}
