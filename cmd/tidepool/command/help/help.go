package help

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
)

// Install replaces cobra's help command and its layout.
func Install(root *cobra.Command) {
	root.SetHelpCommand(helpCmd())
	root.SetCompletionCommandGroupID(Group)
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) { writeHelp(cmd.OutOrStdout(), cmd, helpWidth(cmd.OutOrStdout())) })
}

// Group is the title under which help lists these commands.
const Group = "Other"

func init() { cobra.EnableCommandSorting = false }

func helpCmd() *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND|TOPIC]",
		Short:   "Show the help of a command or a topic",
		GroupID: Group,
		ValidArgsFunction: func(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
			parent, _, _ := cmd.Root().Find(args)
			for _, c := range parent.Commands() {
				names = append(names, c.Name())
			}
			for _, t := range cli.HelpTopics {
				if len(args) == 0 {
					names = append(names, t.Name)
				}
			}
			return names, cobra.ShellCompDirectiveNoFileComp
		},
		Run: func(cmd *cobra.Command, args []string) {
			out := cmd.OutOrStdout()
			target, rest, _ := cmd.Root().Find(args)
			if len(rest) > 0 && !target.HasParent() {
				if topic, ok := cli.FindTopic(rest[0]); ok {
					fmt.Fprintln(out, cli.Reflow(topic.Text, helpWidth(out)))
					return
				}
				fmt.Fprintln(cmd.ErrOrStderr(), "tidepool:", cli.NoArguments(target, rest))
				if cli.Suggestion(target, rest[0]) != "" {
					return
				}
			}
			writeHelp(out, target, helpWidth(out))
		},
	}
}

// helpWidth returns the length of lines in help. Prose is hard to read on a very wide terminal.
func helpWidth(out io.Writer) int {
	const narrowest, widest = 60, 110
	return min(max(cmp.Or(cli.ColumnsOf(out), widest), narrowest), widest)
}

// writeHelp replaces cobra's help, which cannot wrap text, show examples before flags, or group flags.
func writeHelp(out io.Writer, cmd *cobra.Command, width int) {
	section := func(title, text string) {
		if text != "" {
			fmt.Fprintf(out, "\n%s:\n%s\n", title, strings.TrimRight(text, "\n"))
		}
	}
	fmt.Fprintln(out, cli.Reflow(cmp.Or(cmd.Long, cmd.Short+"."), width))
	section("Usage", cli.WrapLines("  "+UsageLine(cmd), width, "\n    "))
	section("Aliases", strings.TrimRight("  "+strings.Join(cmd.Aliases, ", "), " "))
	for _, group := range cmd.Groups() {
		section(group.Title, commandList(cmd, group.ID, width))
	}
	section("Commands", commandList(cmd, "", width))
	if !cmd.HasParent() {
		topics := ""
		for _, t := range cli.HelpTopics {
			topics += helpRow(t.Name, t.Short, width)
		}
		section("Help topics (tidepool help TOPIC)", topics)
	}
	section("Examples", cli.WrapLines(cmd.Example, cli.ColumnsOf(out), continued))
	for _, group := range cli.FlagGroups(cmd) {
		section(group.Title, flagList(group.Flags, width))
	}
	if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(out, "\nRun '%s COMMAND --help' for more about a command.\n", cmd.CommandPath())
	}
}

// UsageLine returns the synopsis of a command.
func UsageLine(cmd *cobra.Command) string {
	if cmd.HasAvailableSubCommands() {
		return cmd.CommandPath() + " COMMAND [flags]"
	}
	cmd.InitDefaultHelpFlag()
	return cmd.UseLine()
}

func helpRow(name, summary string, width int) string {
	const nameColumn = "  %-20s "
	return cli.WrapLines(fmt.Sprintf(nameColumn+"%s\n", name, summary), width, fmt.Sprintf("\n"+nameColumn, ""))
}

// continued breaks a command line so that a shell still runs it.
const continued = " \\\n    "

func commandList(parent *cobra.Command, group string, width int) (text string) {
	for _, cmd := range parent.Commands() {
		if cmd.GroupID == group && (cmd.IsAvailableCommand() || cmd.Name() == "help") {
			text += helpRow(cmd.Name(), cmd.Short, width)
		}
	}
	return text
}

// flagList returns the usage of some flags. pflag appends [=true|false] to each switch, which is only noise.
func flagList(flags *pflag.FlagSet, width int) string {
	const values = "[=true|false]"
	return strings.ReplaceAll(flags.FlagUsagesWrapped(width), values, strings.Repeat(" ", len(values)))
}
