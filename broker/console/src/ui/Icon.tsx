// Line icons on a 20 × 20 grid.

const PATHS = {
  gauge: "M3.5 15a7.5 7.5 0 1 1 13 0M10 12l3.5-4.5",
  chip: "M5.5 5.5h9v9h-9zM8 2.5v3m4-3v3M8 14.5v3m4-3v3M2.5 8h3m-3 4h3m9-4h3m-3 4h3",
  tree: "M3 3.5h7M5 3.5V16h4M5 9.5h4m3 0h5M12 16h5",
  waves: "M2.5 5q3.75-3 7.5 0t7.5 0M2.5 10q3.75-3 7.5 0t7.5 0M2.5 15q3.75-3 7.5 0t7.5 0",
  question: "M10 2.5a7.5 7.5 0 1 0 0 15 7.5 7.5 0 0 0 0-15M7.8 8a2.2 2.2 0 1 1 3.4 1.8c-.8.5-1.2 1-1.2 1.7m0 2.5v.1",
  shield: "M10 2.5 4 5v5c0 3.5 2.5 6 6 7.5 3.5-1.5 6-4 6-7.5V5zM7.5 10l2 2 3-4",
  flow: "M2.5 10H7c3 0 2-5 5-5h5m-2.5-2.5L17 5l-2.5 2.5M7 10c3 0 2 5 5 5h5m-2.5-2.5L17 15l-2.5 2.5",
  braces:
    "M7.5 3C5.5 3 5.5 4 5.5 6s0 4-2.5 4c2.5 0 2.5 2 2.5 4s0 3 2 3m5-14c2 0 2 1 2 3s0 4 2.5 4c-2.5 0-2.5 2-2.5 4s0 3-2 3",
  plug: "M7.5 2.5v4m5-4v4M5 6.5h10V9a5 5 0 0 1-10 0zM10 14v3.5",
  seal: "M10 2.5a5 5 0 1 0 0 10 5 5 0 0 0 0-10M7 11.7l-1 5.8 4-2 4 2-1-5.8",
  list: "M7 5h10M7 10h10M7 15h10M3.5 5v.1m0 4.9v.1m0 4.9v.1",
  key: "M6.5 10a3.5 3.5 0 1 0 0 7 3.5 3.5 0 0 0 0-7M9 11l7.5-7.5M14 6l2.5 2.5",
  sun: "M10 6.5a3.5 3.5 0 1 0 0 7 3.5 3.5 0 0 0 0-7M10 2v1.5m0 13V18M2 10h1.5m13 0H18M4.3 4.3l1.1 1.1m9.2 9.2 1.1 1.1m0-11.4-1.1 1.1m-9.2 9.2-1.1 1.1",
  moon: "M16.5 12A7 7 0 0 1 8 3.5a7 7 0 1 0 8.5 8.5",
  leave: "M8 3.5H4v13h4M8.5 10H17m-3-3 3 3-3 3",
  chevron: "m7.5 5 5 5-5 5",
  check: "m4.5 10.5 3.5 3.5 7.5-8",
  alert: "M10 3 2.5 16.5h15zM10 8v4m0 2.3v.1",
  cross: "m5 5 10 10m0-10L5 15",
  bin: "M3.5 5.5h13M8 5.5V3h4v2.5m-7 0L6 17h8l1-11.5",
};

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class="glyph" viewBox="0 0 20 20" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
