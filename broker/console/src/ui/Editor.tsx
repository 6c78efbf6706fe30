// A code editor for SQL and schemas.

import { useEffect, useRef } from "preact/hooks";
import { useQuery } from "../api/query";
import { setParams } from "../app/router";
import type { Language } from "./codeMirror";
import { Notice } from "./States";
import { Sentence } from "./Text";

const TYPING_MS = 400;

/** The editor owns the text and copies it to a URL parameter. */
export function Editor({ language, param, first }: { language: Language; param: string; first: string }) {
  const host = useRef<HTMLDivElement>(null);
  const start = useRef(first);
  const code = useQuery(() => import("./codeMirror"), []);
  const mount = code.data?.mount;
  useEffect(() => {
    let timer: number | undefined;
    const edited = (text: string) => {
      clearTimeout(timer);
      timer = window.setTimeout(() => setParams({ [param]: text || " " }), TYPING_MS);
    };
    const remove = host.current && mount?.(host.current, language, start.current, edited);
    return () => {
      clearTimeout(timer);
      remove?.();
    };
  }, [mount, language, param]);
  return (
    <>
      {code.error && <Notice tone="bad">The editor could not be loaded. Reload the page.</Notice>}
      <div class="editor" ref={host} />
    </>
  );
}

interface EditorErrorProps {
  mistake?: { line?: number | null; column?: number | null; message: string } | null;
  /** The error from a failed validation request. */
  error?: string;
}

export function EditorError({ mistake, error }: EditorErrorProps) {
  const place = mistake?.line ? `Line ${mistake.line}, column ${mistake.column}: ` : "";
  const text = mistake ? place + mistake.message : error;
  return text ? (
    <Notice tone="bad">
      <Sentence text={text} />
    </Notice>
  ) : null;
}
