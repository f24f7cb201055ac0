class Isopod < Formula
  desc "Run a compose application on your own server"
  homepage "@URL@"
  version "@VERSION@"
  license "Apache-2.0"

  on_macos do
    on_arm do
      url "@URL@/isopod-client_@FILE_VERSION@_macos-arm64.tar.gz"
      sha256 "@macos-arm64@"
    end
    on_intel do
      url "@URL@/isopod-client_@FILE_VERSION@_macos-amd64.tar.gz"
      sha256 "@macos-amd64@"
    end
  end

  on_linux do
    on_arm do
      url "@URL@/isopod-client_@FILE_VERSION@_linux-arm64.tar.gz"
      sha256 "@linux-arm64@"
    end
    on_intel do
      url "@URL@/isopod-client_@FILE_VERSION@_linux-amd64.tar.gz"
      sha256 "@linux-amd64@"
    end
  end

  def install
    bin.install "isopod"
    doc.install "third-party-notices.txt"
  end

  test do
    assert_match version.to_s, shell_output("#{bin}/isopod --version")
  end
end
