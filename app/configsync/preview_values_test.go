package configsync

import (
	"fmt"
	"strings"
	"testing"
)

func TestPreviewOfLongValueKeepsItsChanges(t *testing.T) {
	var names []string
	for i := range 1000 {
		names = append(names, fmt.Sprintf(`"web-%03d"`, i))
	}
	list, script := "["+strings.Join(names, ",")+"]", strings.Repeat("echo é; ", 500)
	edit := strings.NewReplacer
	for _, test := range []struct{ name, old, new, wantOld, wantNew string }{
		{"short", `["a","b"]`, `["a","c"]`, `["a","b"]`, `["a","c"]`},
		{"appended", list, edit("]", `,"db"]`).Replace(list), "…", `…,"db"]`},
		{
			"scattered", list, edit("web-001", "a", "web-500", "b", "web-998", "c").Replace(list),
			`…,"web-001",…,"web-500",…,"web-998",…`, `…,"a",…,"b",…,"c",…`,
		},
		{
			"reordered", list, edit("998", "999", "999", "998").Replace(list),
			`"web-998","web-999"]`, `"web-999","web-998"]`,
		},
		{"text", script + "ls", script + "rm", "é; ls", "é; rm"},
	} {
		t.Run(test.name, func(t *testing.T) {
			gotOld, gotNew := shortenChange(test.old, test.new)

			isShort := len(gotOld+gotNew) < maxPreviewValueBytes
			if !isShort || !strings.HasSuffix(gotOld, test.wantOld) || !strings.HasSuffix(gotNew, test.wantNew) {
				t.Errorf("got %s -> %s, want them to end with %s and %s", gotOld, gotNew, test.wantOld, test.wantNew)
			}
		})
	}
}
