// Page layout components.

import type { ComponentChildren } from "preact";
import { href } from "../app/router";

interface HeadingProps {
  title: ComponentChildren;
  /** The path and label of the parent list, for the back link. */
  above?: [string, string];
  badges?: ComponentChildren;
  children?: ComponentChildren;
}

export function Heading({ title, above, badges, children }: HeadingProps) {
  return (
    <div class="heading">
      {above && (
        <a class="above" href={href(above[0])}>
          ← {above[1]}
        </a>
      )}
      <h1>{title}</h1>
      {badges}
      <div class="tools">{children}</div>
    </div>
  );
}

interface CardProps {
  title?: string;
  tools?: ComponentChildren;
  children: ComponentChildren;
}

export function Card({ title, tools, children }: CardProps) {
  return (
    <section class="card" aria-label={title}>
      {(title || tools) && (
        <div class="card-head">
          {title && <h2>{title}</h2>}
          <div class="tools">{tools}</div>
        </div>
      )}
      {children}
    </section>
  );
}

/** A description list that omits rows without a value. */
export function DescriptionList({ rows }: { rows: Record<string, ComponentChildren> }) {
  const given = Object.entries(rows).filter(([, value]) => value != null && value !== false && value !== "");
  return (
    <dl class="facts">
      {given.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** A row of large numbers. */
export function Stats({ stats }: { stats: Record<string, ComponentChildren> }) {
  return (
    <dl class="figures">
      {Object.entries(stats).map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** Content that may be wider than its box. The keyboard can scroll it. */
export function Scroll({ label, children }: { label: string; children: ComponentChildren }) {
  return (
    // biome-ignore lint/a11y: a scrollable region must be focusable and labelled
    <div class="scroll" role="group" aria-label={label} tabIndex={0}>
      {children}
    </div>
  );
}
