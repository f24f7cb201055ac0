// The browser tests. They share one browser, one signed-in page and the fixture, and run in order.

import { after, before, describe } from "node:test";
import { accessTests } from "./access";
import { applicationTests } from "./applications";
import { clusterTests } from "./cluster";
import { copyTests } from "./copies";
import { deployTests } from "./deploy";
import { engineTests } from "./engine";
import { interfaceTests } from "./interface";
import { releaseTests } from "./releases";
import { remoteTests } from "./remotes";
import { roleTests } from "./roles";
import { systemTests } from "./system";
import { signIn, stop } from "./user";

describe("the dashboard", () => {
  before(signIn);
  after(stop);
  describe("access", accessTests);
  describe("interface", interfaceTests);
  describe("applications", applicationTests);
  describe("releases", releaseTests);
  describe("roles", roleTests);
  describe("copies", copyTests);
  describe("engine", engineTests);
  describe("system", systemTests);
  describe("deploy", deployTests);
  describe("remotes", remoteTests);
  describe("cluster", clusterTests);
});
