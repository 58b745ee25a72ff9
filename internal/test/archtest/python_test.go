package archtest

import (
	"os/exec"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// checkPythonNames compiles a script, and looks up each name that it takes from the standard library. That also covers
// the lines that no test executes.
const checkPythonNames = `
import ast, importlib, sys
with open(sys.argv[1], encoding="utf-8") as file:
    tree = ast.parse(file.read())
compile(tree, sys.argv[1], "exec")
modules = {}
for node in ast.walk(tree):
    if isinstance(node, ast.Import):
        modules.update({a.name: importlib.import_module(a.name) for a in node.names if not a.name.startswith("salt")})
    elif isinstance(node, ast.ImportFrom) and not node.module.startswith("salt"):
        for alias in node.names:
            getattr(importlib.import_module(node.module), alias.name)
for node in ast.walk(tree):
    if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id in modules:
        getattr(modules[node.value.id], node.attr)
`

func TestScriptsUseOnlyWhatEverySaltPythonHas(t *testing.T) {
	scripts := []string{
		"saltclient/bridge.py", "wrapper/internal/spawn/salt_executor.py", "deploy/salt/_modules/saltpeter.py",
	}
	testenv.ForEachSaltPython(t, func(t *testing.T, python string) {
		for _, script := range scripts {
			out, err := exec.Command(python, "-W", "error", "-c", checkPythonNames, "../../../"+script).CombinedOutput()
			if err != nil {
				t.Errorf("%s: %v\n%s", script, err, out)
			}
		}
	})
}
