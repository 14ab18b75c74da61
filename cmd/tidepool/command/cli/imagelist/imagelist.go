// Package imagelist finds image names in files: plain lists, tables, spreadsheets, Dockerfiles, YAML and JSON.
package imagelist

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
)

// List is the images that some files name.
type List struct {
	files []string
	names []string // in the order of the files, each once
	seen  map[string]bool
	notes messages // about text that was skipped for a good reason
	wrong messages // lines that may have been meant as images
	empty []string // files without any text

	suspects []suspect
	cluster  workloads.Inventory // the pods and nodes
	finished map[string]bool     // images that only finished pods name

	file   string // being read
	budget budget
	yaml   bool // its lines have keys before the images
	table  int  // how many columns name an image; 0 outside a table
}

// suspect is a word that looks like an image, in a place where it may be something else.
type suspect struct {
	finding
	image, file string
}

// FileFlag adds the flag for files of images.
func FileFlag(flags *pflag.FlagSet) *[]string {
	return flags.StringArrayP("file", "f", nil, "`FILE` of images: one per line, with # for comments, or YAML, JSON, CSV or a Dockerfile; - is "+
		"stdin")
}

// Read reads files, or stdin for "-".
func Read(files []string, stdin io.Reader) (*List, error) {
	l := &List{files: files, seen: map[string]bool{}, finished: map[string]bool{}}
	for _, file := range files {
		err := l.readFile(file, stdin)
		if l.budget < 0 {
			err = fmt.Errorf("%s expands to more than %d MiB through its aliases, arguments or tags: list only the images", file, maxSize>>20)
		}
		if errors.Is(err, fs.ErrNotExist) && strings.ContainsAny(path.Base(file), ":@") { // as in docker rmi -f alpine:3
			return nil, fmt.Errorf("--file: %w; -f takes a file of image names: leave it out, and use -y to skip a confirmation", err)
		}
		if err != nil {
			return nil, fmt.Errorf("--file: %w", err)
		}
	}
	for _, s := range l.suspects { // only now, because a later file may have named the image
		if !l.seen[s.image] {
			l.seen[s.image] = true
			l.file = s.file
			l.pass(s.line, s.text, s.unclear)
		}
	}
	return l, nil
}

func (l *List) readFile(file string, in io.Reader) error {
	l.file = file
	l.table = 0
	l.budget = maxSize
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return err
		}
		defer f.Close()
		in = f
	}
	text, err := io.ReadAll(io.LimitReader(in, maxSize+1))
	switch {
	case err != nil:
		return err
	case len(text) > maxSize && isKubernetesJSON(text):
		return l.streamObjects(io.MultiReader(bytes.NewReader(text), in))
	case len(text) > maxSize:
		return fmt.Errorf("%s is larger than %d MiB: list only the images, or use kubectl's -o json, which may have any size", file, maxSize>>20)
	}
	if text, err = textfile.DecodeASCII(text); err != nil {
		return fmt.Errorf("%s is not a list of images: %w", file, err)
	}
	text = markdownFence.ReplaceAll(bytes.Map(asTyped, text), nil)
	switch {
	case len(bytes.TrimSpace(text)) == 0:
		l.empty = append(l.empty, file)
	case isKubernetesJSON(text) && !separator.Match(text):
		return l.streamObjects(bytes.NewReader(text))
	case countValues(text) > maxValues:
		return fmt.Errorf("%s has more than %d lines and values: list only the images, or use kubectl's -o json", file, maxValues)
	case !l.dockerfile(string(text)) && !l.documents(text):
		l.lines(text)
	}
	return nil
}

// asTyped returns the character that was meant: web pages and word processors have spaces of their own, and characters without a width.
func asTyped(r rune) rune {
	switch {
	case unicode.Is(unicode.Cf, r):
		return -1
	case unicode.Is(unicode.Zs, r):
		return ' '
	}
	return r
}

// userinfo matches the credentials in a URL, but also a tag before a digest.
var userinfo = regexp.MustCompile(`[^\s"/:]+:[^\s"]*@(sha\d+:)?`)

// at returns a message about a line of the current file, without any credentials that it quotes.
func (l *List) at(line int, format string, args ...any) string {
	text := userinfo.ReplaceAllStringFunc(fmt.Sprintf(format, args...), func(match string) string {
		if strings.HasSuffix(match, ":") && strings.Count(match, "@") == 1 {
			return match
		}
		return "***" + match[strings.LastIndex(match, "@"):]
	})
	return fmt.Sprintf("%s:%d: %s", l.file, line, cli.Printable(abridged(text)))
}

func (l *List) pass(n int, what, why string) {
	l.note(n, "%s is skipped: %s", what, why)
}

func (l *List) note(n int, format string, args ...any) {
	l.notes.add(maxNotes, func() string { return l.at(n, format, args...) })
}

func (l *List) reject(n int, format string, args ...any) {
	l.wrong.add(maxErrors, func() string { return l.at(n, format, args...) })
}

func (l *List) add(n int, text string) {
	if l.seen[text] { // as for most pods
		delete(l.finished, text)
		return
	}
	if len(text) > maxName {
		l.reject(n, "%q is not an image name: it is longer than %d bytes", text, maxName)
		return
	}
	image := imagename.Clean(text)
	item, err := imagename.Parse(image)
	if err == nil && !imageName.MatchString(item.Name) {
		err = fmt.Errorf("%q is not an image name: write it as you would for docker, such as alpine:3", text)
	}
	delete(l.finished, image)
	switch {
	case err != nil:
		l.reject(n, "%v", err)
	case !l.seen[image]:
		l.seen[image] = true
		l.names = append(l.names, image)
	}
}

// Err returns an error that lists the first lines that could not be read as images.
func (l *List) Err() error {
	if l.wrong.count == 0 {
		return nil
	}
	return errors.New(strings.Join(l.wrong.lines(), "\n"))
}

// EmptyFiles returns the files that had no text, as when the command that wrote one has failed.
func (l *List) EmptyFiles() []string { return l.empty }

// Warn prints what was skipped.
func (l *List) Warn(cmd *cobra.Command) {
	cli.Warn(cmd, l.notes.lines())
	cli.Warn(cmd, l.wrong.lines())
}

// Incomplete returns the error with which a command ends after it has skipped unreadable lines, or nil if there were none.
func (l *List) Incomplete() error {
	if l.wrong.count == 0 {
		return nil
	}
	return cli.Partial(fmt.Errorf("%s of %s could not be read as images", cli.Count(l.wrong.count, "line"), strings.Join(l.files, ", ")))
}

// ReadStrict returns args and the names in files, for commands that remove or change images. An unreadable line is an error.
func ReadStrict(cmd *cobra.Command, files, args []string) (images []string, err error) {
	l, err := Read(files, cmd.InOrStdin())
	if err != nil {
		return nil, err
	}
	cli.Warn(cmd, l.notes.lines())
	return append(args, l.names...), l.Err()
}

// ReadLenient reads files for commands that fetch images. Unreadable lines are reported and skipped, unless that leaves nothing to do.
func ReadLenient(cmd *cobra.Command, files, args []string) (*List, error) {
	l, err := Read(files, cmd.InOrStdin())
	if err != nil {
		return nil, err
	}
	if len(args)+len(l.names) == 0 && l.Err() != nil {
		return nil, l.Err()
	}
	l.Warn(cmd)
	return l, nil
}
