package saltschedule

import (
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// Salt runs a command in the minion's shell, which is often Bash, but a job runs it in /bin/sh. A command can therefore
// become a job's own command only if it is portable, which means that it works the same in both shells. Any other
// command keeps running through Salt's cmd.run.

var (
	// bashSyntax matches Bash features that a POSIX shell parser can miss, because they look like ordinary words.
	bashSyntax = regexp.MustCompile(strings.Join([]string{
		`&>`,                 // redirection of both outputs
		`\$['"\[]`,           // $'text', $"text" and $[1+2]
		`\{\S*(,|\.\.)\S*\}`, // {a,b} and {1..3}
		`\s==\s`,             // [ a == b ]
		`\[\^`,               // the glob [^a]
		`\+=`,                // name+=value
		`~[-+]`,              // the directories ~- and ~+
		`(^|[\s;&|(])\(\(`,   // ((i++))
		`\w\[\S*\]=`,         // array[0]=value
		`/dev/(tcp|udp)/`,    // redirection to a socket
		`\becho\s.*\\`,       // echo with a backslash
	}, "|"))
	// bashVariable matches the variables that bash sets, and other shells don't.
	bashVariable = regexp.MustCompile(`^(S?RANDOM|PIPESTATUS|BASH.*|HOSTNAME|(HOST|OS|MACH)TYPE|E?UID|GROUPS|SECONDS|` +
		`EPOCH.*|SHLVL|SHELLOPTS|LINENO|FUNCNAME|DIRSTACK|_|0)$`)
	// portableArithmetic matches shell arithmetic that uses only the basic operators, such as $((a + 1)). It rejects
	// "++", "--", "**" and any other pair of those three characters.
	portableArithmetic = regexp.MustCompile(`^([-+*]?[\w\s$(){}/%])*$`)
	// portableDescriptor matches the file descriptors that every shell accepts in a redirection: one digit, or "-".
	portableDescriptor = regexp.MustCompile(`^[0-9-]$`)
	shellWord          = regexp.MustCompile(`\w+`)
)

// bashBuiltins are the commands that bash runs itself.
var bashBuiltins = strings.Fields(`. : [ [[ alias bg bind break builtin caller cd command compgen complete compopt
	continue coproc declare dirs disown echo enable eval exec exit export false fc fg function getopts hash help history
	jobs kill let local logout mapfile popd printf pushd pwd read readarray readonly return select set shift shopt
	source suspend test time times trap true type typeset ulimit umask unalias unset wait`)

// portableOptions lists the shell builtins that behave the same in all shells. For each builtin, a regular expression
// matches its portable options.
var portableOptions = map[string]*regexp.Regexp{
	":": noOptions, "true": noOptions, "false": noOptions, "break": noOptions, "continue": noOptions, "cd": noOptions,
	"pwd": noOptions, "exit": noOptions, "export": noOptions, "unset": noOptions, "umask": noOptions, "wait": noOptions,
	"[": testOptions, "test": testOptions,
	"command": regexp.MustCompile(`^-v$`),
	"echo":    regexp.MustCompile(`^(-n|--.*)$`),
	"exec":    noOptions,
	"kill":    regexp.MustCompile(`^-(\d+|HUP|INT|QUIT|KILL|TERM|USR[12]|STOP|CONT)$`),
	"set":     regexp.MustCompile(`^[-+][aefux]+$`),
}

var (
	// noOptions is the pattern for a command that may not have any options. It matches only "--", which marks the end
	// of the options.
	noOptions   = regexp.MustCompile(`^--$`)
	testOptions = regexp.MustCompile(`^-([bcdefghLnprSstuwxz]|eq|ne|[gl][te]|[no]t|ef)$`)
)

// mayNeedBash reports whether the command might behave differently in /bin/sh than in Bash. When in doubt, it returns
// true. A false positive is harmless, because the imported job then still runs the command through Salt.
func mayNeedBash(command string) bool {
	file, err := syntax.NewParser(syntax.Variant(syntax.LangPOSIX)).Parse(strings.NewReader(command), "")
	if err != nil || bashSyntax.MatchString(command) {
		return true
	}
	portable := true
	syntax.Walk(file, func(node syntax.Node) bool {
		portable = portable && isPortableShellSyntax(node, command)
		return portable
	})
	return !portable
}

// isPortableShellSyntax reports whether a syntax tree node works the same in /bin/sh and in Bash. It doesn't check the
// node's children. The command argument is the source text of the whole tree.
func isPortableShellSyntax(node syntax.Node, command string) bool {
	switch node := node.(type) {
	case *syntax.CallExpr:
		return len(node.Args) == 0 || isPortableShellCommand(node.Args)
	case *syntax.Redirect:
		copiesDescriptor := node.Op == syntax.DplOut || node.Op == syntax.DplIn
		if copiesDescriptor && !portableDescriptor.MatchString(node.Word.Lit()) {
			return false
		}
		// N is the descriptor before the operator, such as the 2 in 2>file.
		return node.N == nil || portableDescriptor.MatchString(node.N.Value)
	case *syntax.ParamExp:
		return node.Param != nil && !bashVariable.MatchString(node.Param.Value)
	case *syntax.ArithmExp:
		end := min(int(node.End().Offset()), len(command))
		text := command[node.Pos().Offset():end]
		usesBashVariable := slices.ContainsFunc(shellWord.FindAllString(text, -1), bashVariable.MatchString)
		return portableArithmetic.MatchString(text) && !usesBashVariable
	case *syntax.CmdSubst:
		return len(node.Stmts) == 0 || node.Stmts[0].Cmd != nil // $(< file) has no command
	}
	return true
}

// isPortableShellCommand reports whether a command works the same in /bin/sh and in Bash. The words slice holds the
// command's name and arguments. Only shell builtins can behave differently.
func isPortableShellCommand(words []*syntax.Word) bool {
	name := words[0].Lit() // "" if the word has quotes or expansions
	if !slices.Contains(bashBuiltins, name) {
		return true
	}
	options := portableOptions[name]
	if options == nil {
		return false
	}

	// For these builtins, the words after the first argument are text, or belong to another program.
	onlyFirstIsOption := name == "echo" || name == "exec" || name == "command"
	arguments := words[1:]
	if onlyFirstIsOption && len(arguments) > 1 {
		arguments = arguments[:1]
	}
	for _, argument := range arguments {
		text := argument.Lit()
		if strings.HasPrefix(text, "-") && !options.MatchString(text) {
			return false
		}
	}
	return true
}
