package released

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
)

const eventsPath = "events?since=0&follow=false"

// changingFields may differ from what the release answered, although nothing is lost.
var changingFields = map[string]bool{
	"index": true, // the position in the log
	"words": true, // a schedule's description, which is not stored
}

// assertAnswers checks that every node still gives the recorded answers. It may add fields, but items only to the lists
// at growingPaths.
func (c *testCluster) assertAnswers(answers []Answer, growingPaths ...string) {
	c.t.Helper()
	if len(answers) < 100 {
		c.t.Errorf("there are %d answers to compare, want at least 100", len(answers))
	}
	for _, answer := range answers {
		// A stale read is answered from the node's own state, and adds no entry to the log.
		path := answer.Path + "?consistency=stale"
		if strings.Contains(answer.Path, "?") {
			path = answer.Path + "&consistency=stale"
		}
		for _, number := range c.numbers {
			got := c.request(number, http.MethodGet, path, nil)
			mayGrow := slices.Contains(growingPaths, answer.Path)
			if loss := findLoss(c.decode(answer.Path, answer.Body), c.decode(answer.Path, got), mayGrow); loss != "" {
				c.t.Errorf("%s: %s: %s", NodeName(number), answer.Path, loss)
				break
			}
		}
	}
}

// decode turns an answer into maps, lists and plain values. A command's output stays one string.
func (c *testCluster) decode(path string, body []byte) (value any) {
	if strings.HasSuffix(path, "format=raw") {
		return string(body)
	}
	if path == eventsPath {
		var events [][]byte
		for line := range bytes.Lines(body) {
			if event, ok := bytes.CutPrefix(line, []byte("data: ")); ok {
				events = append(events, event)
			}
		}
		body = fmt.Appendf(nil, "[%s]", bytes.Join(events, []byte(",")))
	}
	if err := json.Unmarshal(body, &value); err != nil {
		c.t.Fatalf("decode %s: %v", path, err)
	}
	return value
}

// findLoss describes the first part of was that is missing or different in now. It returns "" if there is none.
func findLoss(was, now any, mayGrow bool) string {
	switch was := was.(type) {
	case map[string]any:
		fields, _ := now.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(was)) {
			if loss := findLoss(was[name], fields[name], mayGrow); loss != "" && !changingFields[name] {
				return "." + name + loss
			}
		}
	case []any:
		items, _ := now.([]any)
		if len(items) < len(was) || (len(items) > len(was) && !mayGrow) {
			return fmt.Sprintf(" has %d items, and had %d", len(items), len(was))
		}
		added := 0
		for i := 0; i < len(was); {
			switch loss := findLoss(was[i], items[i+added], false); {
			case loss == "":
				i++
			case len(was)+added < len(items):
				added++
			default:
				return fmt.Sprintf("[%d]%s", i, loss)
			}
		}
	default:
		if was != now {
			return fmt.Sprintf(" is %#.200v, and was %#.200v", now, was)
		}
	}
	return ""
}
