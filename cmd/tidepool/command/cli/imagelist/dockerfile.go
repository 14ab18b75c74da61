package imagelist

import (
	"cmp"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// instruction is one instruction of a Dockerfile, with its continuation lines joined.
type instruction struct {
	line int
	name string // in upper case
	args []string
}

var (
	parserDirective = regexp.MustCompile(`(?i)^#\s*(syntax|escape|check)\s*=\s*(\S+)`)
	heredocStart    = regexp.MustCompile(`^\d*<<-?["']?(\w+)["']?$`)
	mountSource     = regexp.MustCompile(`^--mount=(?:.*,)?from=([^,]+)`)
)

// dockerfile adds the images that a build pulls: base images, sources of COPY --from and RUN --mount, and the frontend. It reports false if
// the text is not a Dockerfile, whose first instruction other than ARG is FROM.
func (l *List) dockerfile(text string) bool {
	all := instructionsOf(strings.Split(text, "\n"))
	first := slices.IndexFunc(all, func(i instruction) bool { return i.name != "ARG" && i.name != "SYNTAX" })
	if first < 0 || all[first].name != "FROM" || len(all[first].args) == 0 {
		return false
	}
	b := dockerBuild{list: l, defaults: map[string]string{}, stages: map[string]bool{"scratch": true}}
	for n, i := range all {
		switch {
		case i.name == "SYNTAX":
			b.use(i.line, i.args[0])
		case i.name == "ARG" && n < first: // later ones belong to a stage, and FROM does not see them
			b.declare(i.args)
		case i.name == "FROM":
			b.from(i)
		case i.name == "COPY", i.name == "RUN":
			b.sources(i)
		}
	}
	return true
}

// instructionsOf splits a Dockerfile into instructions. The syntax directive is returned as one named SYNTAX.
func instructionsOf(lines []string) (all []instruction) {
	escape, n := `\`, 0
	for ; n < len(lines) && parserDirective.MatchString(lines[n]); n++ {
		switch m := parserDirective.FindStringSubmatch(lines[n]); strings.ToLower(m[1]) {
		case "escape":
			escape = m[2]
		case "syntax":
			all = append(all, instruction{n + 1, "SYNTAX", m[2:]})
		}
	}
	var text strings.Builder
	var heredocs []string // the delimiters that are still to come
	start := 0
	for ; n < len(lines); n++ {
		line := strings.TrimSpace(lines[n])
		if len(heredocs) > 0 {
			if line == heredocs[0] {
				heredocs = heredocs[1:]
			}
			continue
		}
		if line == "" || line[0] == '#' {
			continue
		}
		start = cmp.Or(start, n+1)
		line, continues := strings.CutSuffix(line, escape)
		text.WriteString(line + " ")
		if continues {
			continue
		}
		words := strings.Fields(text.String()) // not empty, because the last line is not
		all = append(all, instruction{start, strings.ToUpper(words[0]), words[1:]})
		for _, word := range words {
			if m := heredocStart.FindStringSubmatch(word); m != nil {
				heredocs = append(heredocs, m[1])
			}
		}
		start = 0
		text.Reset()
	}
	return all
}

// dockerBuild is what the instructions of a Dockerfile have declared so far.
type dockerBuild struct {
	list     *List
	defaults map[string]string // of the global build arguments
	stages   map[string]bool   // names and numbers that are not images
	count    int               // of the stages
}

func (b *dockerBuild) declare(args []string) {
	for _, arg := range args {
		if name, value, ok := strings.Cut(arg, "="); ok {
			if value, unknown := b.expand(strings.Trim(value, `"'`)); unknown == "" {
				b.defaults[name] = value
			}
		}
	}
}

func (b *dockerBuild) from(i instruction) {
	args := slices.DeleteFunc(i.args, func(arg string) bool { return strings.HasPrefix(arg, "--") })
	if len(args) == 0 {
		b.list.reject(i.line, "FROM specifies no image")
		return
	}
	b.use(i.line, args[0])
	if len(args) > 2 && strings.EqualFold(args[1], "AS") {
		b.stages[strings.ToLower(args[2])] = true
	}
	b.stages[strconv.Itoa(b.count)] = true
	b.count++
}

func (b *dockerBuild) sources(i instruction) {
	for _, arg := range i.args {
		if !strings.HasPrefix(arg, "--") {
			return // the flags of a command that is run are not the instruction's
		}
		if source, ok := strings.CutPrefix(arg, "--from="); ok {
			b.use(i.line, source)
		} else if m := mountSource.FindStringSubmatch(arg); m != nil {
			b.use(i.line, m[1])
		}
	}
}

// use adds an image, unless the name is that of a stage.
func (b *dockerBuild) use(line int, text string) {
	switch image, unknown := b.expand(strings.Trim(text, `"'`)); {
	case unknown != "":
		b.list.reject(line, "%q depends on the build argument %s, which has no default: specify the image on the command line", text, unknown)
	case !b.stages[strings.ToLower(image)]:
		b.list.add(line, image)
	}
}

// expand replaces $NAME, ${NAME} and ${NAME:-DEFAULT}. unknown is the first variable without a value.
func (b *dockerBuild) expand(text string) (expanded, unknown string) {
	expanded = os.Expand(text, func(variable string) string {
		name, fallback, hasFallback := strings.Cut(variable, ":-")
		value, known := b.defaults[name]
		if !known && !hasFallback {
			unknown = cmp.Or(unknown, name)
		}
		if !b.list.budget.spend(len(value), 1) {
			return ""
		}
		return cmp.Or(value, fallback)
	})
	return expanded, unknown
}
