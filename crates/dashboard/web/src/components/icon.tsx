// Line icons on a grid of 16 by 16.

const PATHS = {
  applications: "M2 2.5h12v11H2zM2 6h12M4.25 4.25h.1M6.25 4.25h.1",
  overview: "M2 2h5v7H2zM9 2h5v4H9zM9 8h5v6H9zM2 11h5v3H2z",
  containers: "M8 1.5 14 4.5v7L8 14.5 2 11.5v-7zM2 4.5l6 3 6-3M8 7.5v7",
  images: "M8 2 14.5 5 8 8 1.5 5zM1.5 8 8 11l6.5-3M1.5 11 8 14l6.5-3",
  volumes: "M2 9l2-6h8l2 6v4H2zM2 9h12M11 11h.5",
  nodes: "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h.5M4.5 11.25h.5",
  workloads: "M5 5h9v9H5zM2 11V2h9",
  pods: "M8 1.5l5.6 3.25v6.5L8 14.5l-5.6-3.25v-6.5zM8 6.25a1.75 1.75 0 1 0 0 3.5 1.75 1.75 0 0 0 0-3.5",
  routes: "M1.5 8h4c3 0 2-4 5-4h4M5.5 8c3 0 2 4 5 4h4M12.5 2l2 2-2 2M12.5 10l2 2-2 2",
  roles: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2v6l4.5 4M8 8h6",
  hosts: "M2 2.5h12v8H2zM8 10.5v3M5 13.5h6",
  store: "M2.5 4c0-2.7 11-2.7 11 0s-11 2.7-11 0v8c0 2.7 11 2.7 11 0V4M2.5 8c0 2.7 11 2.7 11 0",
  plan: "M1.5 6h4v4h-4zM10.5 2h4v4h-4zM10.5 10h4v4h-4zM5.5 8H8M10.5 4H8v8h2.5",
  account: "M8 2a2.75 2.75 0 1 0 0 5.5A2.75 2.75 0 0 0 8 2M2.5 14c0-5.5 11-5.5 11 0",
  people:
    "M6 2.5a2.5 2.5 0 1 0 0 5 2.5 2.5 0 0 0 0-5M1.5 13.5c0-5 9-5 9 0M10.5 2.75a2.4 2.4 0 0 1 0 4.5M12 10c1.5.5 2.5 1.5 2.5 3.5",
  audit: "M3 1.5h10v13H3zM5.5 5h5M5.5 8h5M5.5 11h3",
  deploy: "M8 11V2M4.5 5.5 8 2l3.5 3.5M2.5 10.5V14h11v-3.5",
  download: "M8 2v9M4.5 7.5 8 11l3.5-3.5M2.5 14h11",
  edit: "M2.5 13.5l.75-3.25 8-8 2.5 2.5-8 8zM9.5 4l2.5 2.5",
  backups: "M1.5 2.5h13v3h-13zM2.5 5.5v8h11v-8M6.5 8.5h3",
  certificates:
    "M8 1.5l5.5 2v4c0 3.5-2.5 5.75-5.5 7-3-1.25-5.5-3.5-5.5-7v-4zM5.75 8l1.5 1.5 3-3.25",
  start: "M4.5 2.5v11L13 8z",
  stop: "M3.5 3.5h9v9h-9z",
  restart: "M13.5 8a5.5 5.5 0 1 1-2-4.25M12.5 1.5v3h-3",
  delete: "M2.5 4h11M6 4V2h4v2M4 4l.5 10h7L12 4M6.75 7v4M9.25 7v4",
  scale: "M5 6l3-3.5L11 6M5 10l3 3.5 3-3.5",
  undo: "M5.5 2.5l-3 3 3 3M2.5 5.5h7a4 4 0 0 1 0 8H6",
  search: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9M10.5 10.5 14 14",
  theme: "M13.5 9.5A6 6 0 1 1 6.5 2.5a5.5 5.5 0 0 0 7 7",
  warning: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.1",
  check: "M8 1.5a6.5 6.5 0 1 0 0 13 6.5 6.5 0 0 0 0-13M5.25 8.25l2 2 3.5-4",
  lock: "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2",
  empty: "M2 9l2-6h8l2 6v4H2zM2 9h3.5l1 1.5h3l1-1.5H14",
};

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
