// CodeMirror for SQL and schemas. It is loaded on demand, because it is larger than the rest of the console.

import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { SQLDialect } from "@codemirror/lang-sql";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { EditorView, keymap, lineNumbers } from "@codemirror/view";
import { tags } from "@lezer/highlight";

/** The `Definition` dialect is sufficient to highlight JSON, YAML and Protobuf. */
const DIALECTS = {
  SQL: SQLDialect.define({
    keywords: "select from where as and or not in case when then else end foreach do incase div mod like is",
    doubleQuotedStrings: true,
  }),
  Definition: SQLDialect.define({
    keywords: "syntax package import option message enum oneof map repeated optional required reserved",
    doubleQuotedStrings: true,
    slashComments: true,
    hashComments: true,
  }),
};

export type Language = keyof typeof DIALECTS;

const colours = HighlightStyle.define([
  { tag: tags.keyword, color: "var(--accent)", fontWeight: "600" },
  { tag: tags.string, color: "var(--warn)" },
  { tag: [tags.number, tags.bool], color: "var(--good)" },
  { tag: tags.comment, color: "var(--faint)" },
]);

const theme = EditorView.theme({
  "&": { maxHeight: "60vh" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.6" },
  ".cm-content": { minHeight: "8em", padding: "8px 0", caretColor: "var(--text)" },
  ".cm-gutters": { background: "var(--sunk)", color: "var(--faint)", border: "none" },
});

/** Returns the function that removes the editor. */
export function mount(host: HTMLElement, language: Language, doc: string, edited: (text: string) => void): () => void {
  // In a shadow root CodeMirror needs no inline styles, which the Content-Security-Policy forbids.
  const root = host.shadowRoot ?? host.attachShadow({ mode: "open" });
  const extensions = [
    [history(), keymap.of([...defaultKeymap, ...historyKeymap])],
    [DIALECTS[language], syntaxHighlighting(colours), theme, lineNumbers(), EditorView.lineWrapping],
    EditorView.contentAttributes.of({ "aria-label": language }),
    EditorView.updateListener.of(({ docChanged, state }) => docChanged && edited(state.doc.toString())),
  ];
  const view = new EditorView({ doc, extensions, root, parent: root });
  return () => view.destroy();
}
